/**
 * The operator's HTML status page. It polls `/summary` and draws what lib/fleet/summary.ts has put there.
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
let shown = "";
let shownAt = 0;

async function refresh() {
  let problem = "";
  try {
    const response = await fetch("summary", { cache: "no-store" });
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
  document.title = fleets.map(({ name, phase }) => name + " " + (phase ? phase.text : "new")).concat("epochd fleets").join(" - ");
  byId("fleets").replaceChildren(...fleets.map(renderCard));
  if (fleets.length === 0) byId("fleets").append(createElement("p", "soft", "No EnvoyFleets found."));
}

function renderCard({ name, phase, progress, counts, versions, notices, remedies, titles, rows }) {
  const section = createElement("section", "card");
  const head = createElement("div", "head");
  head.append(createElement("h2", "", name), renderBadge(phase || { text: "not reconciled yet", tone: "warn" }), createElement("span", "soft", progress), ...counts.map(renderBadge));
  section.append(head);
  for (const line of versions) section.append(createElement("p", "", line));
  for (const { text, tone } of notices) section.append(createElement("p", "notice " + tone, text));
  for (const { purpose, command } of remedies) {
    const line = createElement("p", "", purpose + ": ");
    line.append(createElement("code", "", command));
    section.append(line);
  }
  if (rows.length) section.append(renderTable(titles, rows));
  return section;
}

function renderBadge({ text, tone }) {
  return createElement("span", "badge " + tone, text);
}

function renderTable(titles, rows) {
  const head = createElement("tr");
  head.append(...titles.map((title) => createElement("th", "", title)));
  const table = createElement("table");
  table.append(head, ...rows.map((cells) => {
    const row = createElement("tr");
    row.append(...cells.map(({ text, tone, atMs }, column) => {
      const cell = createElement("td", column === cells.length - 1 ? "wide" : text.length > 12 ? "long" : "");
      const shownText = atMs === undefined ? text : new Date(atMs).toLocaleString([], { hour12: false, dateStyle: "short", timeStyle: "medium" });
      cell.append(createElement("span", tone ? "tone " + tone : "", shownText));
      return cell;
    }));
    return row;
  }));
  const box = createElement("div", "scroll");
  box.append(table);
  return box;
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
