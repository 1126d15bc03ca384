/**
 * The operator's HTML status page. It polls `/fleets` and shows a table of nodes for each fleet, failed nodes first.
 *
 * @module
 */

import { buildPage, type Page } from "../api/page/document.ts";
import { elements } from "../api/page/elements.ts";

const body = `<header>
<h1>epochd fleets</h1>
<span class="soft" id="when"></span>
</header>
<main>
<p class="notice bad" id="problem" role="alert" hidden></p>
<div id="fleets"><noscript>This page needs JavaScript; <code>epochd fleet status</code> shows the same.</noscript></div>
</main>`;

const script = String.raw`"use strict";${elements}
/** The colour class of each node state, in display order. */
const tones = { failed: "bad", silent: "warn", moving: "warn", behind: "soft", current: "good" };
const states = Object.keys(tones);
const phaseTones = { Current: "good", Undone: "good", Stopped: "bad", Unusable: "bad" };
const columns = { node: "node", state: "state", envoy: "Envoy", bootstrap: "bootstrap", epoch: "epoch", liveAt: "LIVE since",
  probation: "probation", refusals: "refused", problem: "" };
let shown = "";
let shownAt = 0;

async function refresh() {
  let problem = "";
  try {
    const response = await fetch("fleets", { cache: "no-store" });
    const text = await response.text();
    if (!response.ok) throw new Error(text);
    const ageMs = 1000 * Number(response.headers.get("age"));
    shownAt = Date.now() - ageMs;
    if (ageMs > 15000) problem = "The operator cannot reach the Kubernetes API server.";
    // Redraw only on a change, so that a text selection survives.
    if (text !== shown) draw(JSON.parse(text));
    shown = text;
  } catch (error) {
    problem = "The operator is unreachable (" + (error.message || error) + "), retrying.";
  }
  byId("problem").hidden = problem === "";
  byId("problem").textContent = problem + (shownAt ? " Showing data from " + formatTime(shownAt) + "." : "");
  byId("when").textContent = shownAt ? "as of " + formatTime(shownAt) : "";
}

function draw(fleets) {
  document.title = fleets.map(({ name, status }) => name + " " + (status.phase || "new")).concat("epochd fleets").join(" - ");
  byId("fleets").replaceChildren(...fleets.map(renderCard));
  if (fleets.length === 0) byId("fleets").append(createElement("p", "soft", "No EnvoyFleets found."));
}

function renderCard({ name, status }) {
  const { phase = "not seen yet", updated = 0, nodes = 0, conditions = [], members = [] } = status;
  const section = createElement("section", "card");
  const head = createElement("div", "head");
  head.append(createElement("h2", "", name), createElement("span", "badge " + (phaseTones[phase] || "warn"), phase), createElement("span", "soft", updated + " of " + nodes + " nodes"));
  for (const state of states.slice(0, -1)) {
    const count = members.filter((one) => one.state === state).length;
    if (count) head.append(createElement("span", "badge " + tones[state], count + " " + state));
  }
  section.append(head);
  for (const { type, status, message } of conditions) {
    if ((type === "Current") !== (status === "True")) section.append(createElement("p", "notice " + (type === "Stopped" ? "bad" : "warn"), message));
  }
  if (members.length) section.append(renderTable(members));
  return section;
}

function renderTable(members) {
  const usual = { envoy: mostCommonValue(members, "envoy"), bootstrap: mostCommonValue(members, "bootstrap") };
  const titles = createElement("tr");
  titles.append(...Object.values(columns).map((title) => createElement("th", "", title)));
  const rows = members.toSorted((one, other) => states.indexOf(one.state) - states.indexOf(other.state)).map((member) => {
    const row = createElement("tr");
    for (const column of Object.keys(columns)) {
      const text = formatCell(column, member);
      const isOdd = column in usual && member[column] !== undefined && member[column] !== usual[column];
      const cell = createElement("td", column === "problem" ? "wide" : "");
      cell.append(createElement("span", column === "state" ? "tone " + tones[text] : isOdd ? "tone warn" : "", text));
      row.append(cell);
    }
    return row;
  });
  const all = createElement("table");
  all.append(titles, ...rows);
  const box = createElement("div", "scroll");
  box.append(all);
  return box;
}

function formatCell(column, member) {
  const value = member[column];
  if (value === undefined) return column === "problem" ? "" : "-";
  if (column === "liveAt") return new Date(value).toLocaleString([], { hour12: false, dateStyle: "short", timeStyle: "medium" });
  return String(value) + (column === "epoch" && member.drains ? " (drains)" : "");
}

/** Returns the most common value in a column. Cells with any other value are highlighted. */
function mostCommonValue(members, key) {
  const counts = new Map();
  for (const { [key]: value } of members) if (value !== undefined) counts.set(value, (counts.get(value) || 0) + 1);
  return [...counts].sort(([, one], [, other]) => other - one).map(([value]) => value)[0];
}

setInterval(() => document.hidden || refresh(), 2000);
document.addEventListener("visibilitychange", () => document.hidden || refresh());
refresh();
`;

let cachedPage: Promise<Page> | undefined;

/** Returns the status page's HTML and response headers, built on first use. */
export function getFleetsPage(): Promise<Page> {
  return cachedPage ??= buildPage({ title: "epochd fleets", body, script });
}
