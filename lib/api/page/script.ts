import { drawing } from "./drawing.ts";
import { elements } from "./elements.ts";

/**
 * Browser code that polls the status and follows the event stream. It is sent verbatim, so it must be plain JavaScript
 * without template literals.
 */
const fetching = String.raw`
const state = { status: null, fetchedAt: 0, skew: 0, epochs: new Map(), handoffs: [], events: [], lastSeq: 0, pid: 0,
  counts: new Map(), spanMs: 0, problem: "" };
let key = sessionStorage.getItem("epochd-key") || "";

const headers = (more) => Object.assign(key ? { authorization: "Bearer " + key } : {}, more);

async function fetchJson(path) {
  const response = await fetch(path, { headers: headers(), cache: "no-store" });
  if (response.status === 401 || response.status === 403) {
    const problem = await response.json().catch(() => ({}));
    promptForKey(response.status === 401 ? "Enter an API key with the read role." : problem.detail || "refused");
    throw new Error("access denied");
  }
  if (!response.ok) throw new Error(path + ": " + response.status);
  return await response.json();
}

function promptForKey(why) {
  byId("why").textContent = why;
  byId("login").hidden = false;
}

async function refresh() {
  try {
    const before = Date.now();
    const status = await fetchJson("v1/status?connections=true");
    byId("login").hidden = true;
    if (status.pid !== state.pid) Object.assign(state, { pid: status.pid, epochs: new Map(), counts: new Map() });
    Object.assign(state, { status, fetchedAt: before, problem: "" });
    if (state.spanMs === 0) state.spanMs = (spans.find(([, ms]) => ms > before - status.startedAtMs) || spans[1])[1];
    for (const [service, of] of Object.entries(status.services)) {
      for (const epoch of of.epochs) updateEpochFromStatus(service, epoch, of.draining.find((one) => one.epoch === epoch.epoch));
      const connectionCount = (status.connections || {})[service];
      if (connectionCount) recordConnectionCount(service, before, connectionCount);
    }
  } catch (error) {
    state.problem = String(error.message || error);
  }
  draw();
}

async function readHistory() {
  try {
    state.handoffs = (await fetchJson("v1/history?kind=handoff")).entries.filter(({ kind }) => kind === "handoff");
    draw();
  } catch { /* The next event retries. */ }
}

function recordConnectionCount(service, at, connectionCount) {
  const counts = state.counts.get(service) || [];
  counts.push({ at, active: connectionCount.active });
  while (counts.length > 600) counts.shift();
  state.counts.set(service, counts);
}

function getOrCreateEpoch(service, attempt, number) {
  const id = service + " " + attempt;
  if (!state.epochs.has(id)) state.epochs.set(id, { service, attempt, epoch: number });
  return state.epochs.get(id);
}

/** Fills in an epoch's times from the status, since its events may no longer be buffered. */
function updateEpochFromStatus(service, status, drain) {
  const epoch = getOrCreateEpoch(service, status.attempt, status.epoch);
  const now = state.fetchedAt;
  if (epoch.spawned === undefined) epoch.spawned = now - status.ageMs;
  if (epoch.live === undefined && status.liveForMs !== undefined) epoch.live = now - status.liveForMs;
  if ((status.role === "predecessor" || status.role === "aborted") && epoch.drains === undefined) epoch.drains = now - (drain?.drainingForMs ?? 0);
}

const findLatestAttempt = (service, number) => [...state.epochs.values()].filter((one) => one.service === service && one.epoch === number).pop();

function onEvent(record) {
  const { service, wallMs, fact, level } = record;
  state.lastSeq = record.seq;
  if (fact.kind === "epoch_spawned") getOrCreateEpoch(service, fact.attempt, fact.epoch).spawned = wallMs;
  else if (fact.kind === "epoch_live") setEpochTime(findLatestAttempt(service, fact.epoch), "live", wallMs);
  else if (fact.kind === "handoff_live" || fact.kind === "successor_attached") setEpochTime(findLatestAttempt(service, fact.from ?? fact.epoch), "drains", wallMs);
  else if (fact.kind === "drain_began") setEpochTime(findLatestAttempt(service, fact.epoch), "drains", wallMs);
  else if (fact.kind === "epoch_exited") {
    const epoch = getOrCreateEpoch(service, fact.attempt, fact.epoch);
    epoch.ended = wallMs;
    epoch.died = fact.role === "child" || fact.role === "aborted" || fact.exit.code !== 0;
    if (epoch.spawned === undefined) epoch.spawned = wallMs - fact.livedMs;
  }
  if (level !== "debug") state.events.unshift(record);
  if (state.events.length > 60) state.events.pop();
  if (/^(handoff_|peer_|epoch_live|ended)/.test(fact.kind)) scheduleOnce(readHistory);
  scheduleOnce(refresh);
}

function setEpochTime(epoch, field, value) {
  if (epoch) epoch[field] = value;
}

/** Scheduled callbacks. A burst of events runs each callback only once. */
const waiting = new Set();
function scheduleOnce(act) {
  if (waiting.has(act)) return;
  waiting.add(act);
  setTimeout(() => {
    waiting.delete(act);
    act();
  }, 60);
}

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function followEvents() {
  for (;;) {
    // Every denied request is written to the audit log, so wait for a key that may work.
    while (!state.status || !byId("login").hidden) await sleep(200);
    try {
      const response = await fetch("v1/events", { headers: headers({ "last-event-id": String(state.lastSeq) }), cache: "no-store" });
      if (!response.ok) throw new Error("events: " + response.status);
      showConnectionState(true);
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
      let rest = "";
      for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
        const blocks = (rest + piece.value).split("\n\n");
        rest = blocks.pop();
        for (const block of blocks) {
          const data = block.split("\n").filter((line) => line.startsWith("data: ")).map((line) => line.slice(6)).join("\n");
          if (data) onEvent(JSON.parse(data));
        }
      }
    } catch { /* Reconnect below. */ }
    showConnectionState(false);
    await sleep(1000);
  }
}

function showConnectionState(isLive) {
  const node = byId("link");
  node.textContent = isLive ? "live" : "disconnected, retrying";
  node.className = "badge push " + (isLive ? "good" : "bad");
}

byId("login").addEventListener("submit", (event) => {
  event.preventDefault();
  key = byId("key").value.trim();
  sessionStorage.setItem("epochd-key", key);
  byId("key").value = "";
  refresh();
  readHistory();
});
setInterval(() => document.hidden || !byId("login").hidden || refresh(), 1000);
refresh().then(() => state.status && readHistory());
followEvents();
`;

export const script = `"use strict";${elements}${fetching}${drawing}`;
