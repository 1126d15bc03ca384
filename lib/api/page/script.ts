// Owns: what the status page does in the browser: asks, follows the event stream. Must not: draw, or use anything of elsewhere.
// Plain JavaScript without a template's ` and ${, for it is sent as it stands.

import { drawing } from "./drawing.ts";
import { elements } from "./elements.ts";

const asking = String.raw`
const state = { status: null, askedAt: 0, skew: 0, epochs: new Map(), handoffs: [], events: [], lastSeq: 0, pid: 0,
  counts: new Map(), spanMs: 0, problem: "" };
let key = sessionStorage.getItem("epochd-key") || "";

const headers = (more) => Object.assign(key ? { authorization: "Bearer " + key } : {}, more);

async function ask(path) {
  const response = await fetch(path, { headers: headers(), cache: "no-store" });
  if (response.status === 401 || response.status === 403) {
    const problem = await response.json().catch(() => ({}));
    askForKey(response.status === 401 ? "This listener wants an API key of role read." : problem.detail || "refused");
    throw new Error("not let in");
  }
  if (!response.ok) throw new Error(path + ": " + response.status);
  return await response.json();
}

function askForKey(why) {
  byId("why").textContent = why;
  byId("login").hidden = false;
}

async function refresh() {
  try {
    const before = Date.now();
    const status = await ask("v1/status?connections=true");
    byId("login").hidden = true;
    if (status.pid !== state.pid) Object.assign(state, { pid: status.pid, epochs: new Map(), counts: new Map() });
    Object.assign(state, { status, askedAt: before, problem: "" });
    if (state.spanMs === 0) state.spanMs = (spans.find(([, ms]) => ms > before - status.startedAtMs) || spans[1])[1];
    for (const [service, of] of Object.entries(status.services)) {
      for (const epoch of of.epochs) noteEpoch(service, epoch);
      const connectionCount = (status.connections || {})[service];
      if (connectionCount) note(service, before, connectionCount);
    }
  } catch (error) {
    state.problem = String(error.message || error);
  }
  draw();
}

async function readHistory() {
  try {
    state.handoffs = (await ask("v1/history?kind=handoff")).handoffs;
    draw();
  } catch { /* The next event asks again. */ }
}

function note(service, at, connectionCount) {
  const counts = state.counts.get(service) || [];
  counts.push({ at, active: connectionCount.active });
  while (counts.length > 600) counts.shift();
  state.counts.set(service, counts);
}

function epochOf(service, attempt, number) {
  const id = service + " " + attempt;
  if (!state.epochs.has(id)) state.epochs.set(id, { service, attempt, epoch: number });
  return state.epochs.get(id);
}

/** What the supervisor no longer tells as an event, its status still knows. */
function noteEpoch(service, told) {
  const epoch = epochOf(service, told.attempt, told.epoch);
  const now = state.askedAt;
  if (epoch.spawned === undefined) epoch.spawned = now - told.ageMs;
  if (epoch.live === undefined && told.liveForMs !== undefined) epoch.live = now - told.liveForMs;
  if (told.role === "predecessor" && epoch.drains === undefined) epoch.drains = now;
}

const newestOf = (service, number) => [...state.epochs.values()].filter((one) => one.service === service && one.epoch === number).pop();

function take(record) {
  const { service, wallMs, fact, level } = record;
  state.lastSeq = record.seq;
  if (fact.kind === "epoch_spawned") epochOf(service, fact.attempt, fact.epoch).spawned = wallMs;
  else if (fact.kind === "epoch_live") set(newestOf(service, fact.epoch), "live", wallMs);
  else if (fact.kind === "handoff_live" || fact.kind === "successor_attached") set(newestOf(service, fact.from ?? fact.epoch), "drains", wallMs);
  else if (fact.kind === "drain_began") set(newestOf(service, fact.epoch), "drains", wallMs);
  else if (fact.kind === "epoch_exited") {
    const epoch = epochOf(service, fact.attempt, fact.epoch);
    epoch.ended = wallMs;
    epoch.died = fact.role === "child" || fact.exit.code !== 0;
    if (epoch.spawned === undefined) epoch.spawned = wallMs - fact.livedMs;
  }
  if (level !== "debug") state.events.unshift(record);
  if (state.events.length > 60) state.events.pop();
  if (/^(handoff_|peer_|epoch_live|ended)/.test(fact.kind)) later(readHistory);
  later(refresh);
}

function set(epoch, field, value) {
  if (epoch) epoch[field] = value;
}

/** Once for all that happen together. */
const waiting = new Set();
function later(act) {
  if (waiting.has(act)) return;
  waiting.add(act);
  setTimeout(() => {
    waiting.delete(act);
    act();
  }, 60);
}

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function follow() {
  for (;;) {
    // Each refused request is a line in the audit log: nothing is asked without a key that may work.
    while (!state.status || !byId("login").hidden) await pause(200);
    try {
      const response = await fetch("v1/events", { headers: headers({ "last-event-id": String(state.lastSeq) }), cache: "no-store" });
      if (!response.ok) throw new Error("events: " + response.status);
      link(true);
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
      let rest = "";
      for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
        const blocks = (rest + piece.value).split("\n\n");
        rest = blocks.pop();
        for (const block of blocks) {
          const data = block.split("\n").filter((line) => line.startsWith("data: ")).map((line) => line.slice(6)).join("\n");
          if (data) take(JSON.parse(data));
        }
      }
    } catch { /* Below. */ }
    link(false);
    await pause(1000);
  }
}

function link(isLive) {
  const node = byId("link");
  node.textContent = isLive ? "live" : "no connection, trying again";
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
follow();
`;

export const script = `"use strict";${elements}${asking}${drawing}`;
