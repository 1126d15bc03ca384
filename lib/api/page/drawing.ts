/**
 * Browser code that renders the status page from the state that script.ts fetches. It must not use innerHTML. It is
 * sent verbatim, so it must be plain JavaScript without template literals.
 */
export const drawing = String.raw`
function draw() {
  const { status } = state;
  byId("problem").hidden = state.problem === "" || !byId("login").hidden;
  byId("problem").textContent = "Cannot refresh, showing data from " + formatTime(state.fetchedAt) + ": " + state.problem;
  if (!status) return;
  const names = Object.keys(status.services);
  const ready = names.filter((name) => status.services[name].ready).length;
  document.title = (ready === names.length ? "ready" : "NOT READY") + " - epochd";
  byId("what").textContent = "version " + status.version + ", pid " + status.pid + ", up " + formatDuration(Date.now() - status.startedAtMs) + (status.stopping ? ", stopping" : "");
  byId("services").replaceChildren(...renderConfigNotices(status.config), ...names.map((name) => renderServiceCard(name, status.services[name])));
  byId("handoffs").replaceChildren(...renderHandoffRows());
  byId("events").replaceChildren(...state.events.map(renderEvent));
  drawSparklines();
}

function renderConfigNotices(config) {
  if (!config) return [];
  const notices = [];
  if (config.refused) notices.push(createElement("p", "notice warn", "The configuration file was refused (" + config.refused.name + "): " + config.refused.detail));
  if (config.differences) notices.push(createElement("p", "notice warn", "The running configuration differs from the file: " + config.differences.map(({ field }) => field).join(", ")));
  return notices;
}

function renderServiceCard(name, service) {
  const section = createElement("section", "card");
  const head = createElement("div", "head");
  head.append(createElement("h2", "", name), createElement("span", "badge " + (service.ready ? "good" : "bad"), service.ready ? "ready" : "not ready"),
    createElement("span", "soft", service.phase.replaceAll("_", " ") + (service.step ? " (" + service.step.replaceAll("_", " ") + ")" : "")));
  const sync = service.sync?.state ?? "synced";
  if (sync !== "synced") head.append(createElement("span", "badge " + (sync === "failing" ? "bad" : "warn"), sync.replace("_", " ")));
  if (service.waiting) head.append(createElement("span", "badge warn", "hot restart (" + service.waiting.sources.join(", ") + ") is queued" + describeWaiting(service.waiting)));
  section.append(head);
  if (service.note) section.append(createElement("p", "notice " + (service.ready ? "warn" : "bad"), service.note));
  if (sync === "pending" || sync === "failing") section.append(createElement("p", "notice " + (sync === "failing" ? "bad" : "warn"), service.sync.why));
  if (service.hasUdpListeners) section.append(createElement("p", "soft", "UDP listeners: only one epoch can drain, and it runs until its deadline"));
  for (const { refusal, rolledBackFile } of service.refused.filter(({ rolledBackFile }) => rolledBackFile)) {
    section.append(createElement("p", "notice warn", rolledBackFile + " differs from what runs, because it was rolled back: " + refusal.detail));
  }
  for (const { refusal, agoMs } of service.refused.filter(({ rolledBackFile }) => !rolledBackFile)) {
    section.append(createElement("p", "notice warn", "Refused " + formatDuration(agoMs) + " ago (" + refusal.name + "): " + refusal.detail));
  }
  section.append(renderFigures(name, service), renderTimeline(name));
  return section;
}

function describeWaiting({ reason, startsInMs, handoff, epoch, refusal }) {
  const why = {
    handoff: handoff === undefined ? "a handoff is in progress" : "handoff " + handoff + " is in progress",
    predecessor_drains: "no more epochs can drain while " + (epoch === undefined ? "the oldest" : "epoch " + epoch) + " is draining",
    admin_silent: "the admin of the serving epoch does not respond",
    jitter: "waiting for the jitter delay",
  }[reason] || "no epoch is serving yet";
  return ": " + why + (startsInMs === undefined ? "" : ", starts in about " + formatDuration(startsInMs)) +
    (refusal === undefined ? "" : ", and will be refused (" + refusal.name + "): " + refusal.detail);
}

function renderFigures(name, service) {
  const row = createElement("div", "figures");
  const figure = (value, label, more) => {
    const node = createElement("div", "figure");
    node.append(createElement("b", "", String(value)), createElement("span", "", label));
    if (more) node.append(more);
    row.append(node);
  };
  const newest = service.epochs.find(({ role }) => role === "newest");
  figure(newest ? newest.epoch : "-", newest ? "epoch, Envoy " + (newest.version || "?") + ", for " + formatDuration(newest.liveForMs || 0) : "no epoch is serving");
  const connectionCount = (state.status.connections || {})[name];
  const spark = createElement("canvas");
  spark.dataset.service = name;
  figure(connectionCount ? connectionCount.active : "-", "connections", spark);
  for (const drain of service.draining) {
    const bar = createElement("div", "bar");
    const fill = createElement("i");
    fill.style.width = 100 * drain.endsInMs / (drain.endsInMs + drain.drainingForMs || 1) + "%";
    bar.append(fill);
    const memory = drain.memoryBytes === undefined ? "" : Math.round(drain.memoryBytes / 1048576) + " MiB, ";
    const details = createElement("div");
    details.append(createElement("span", "", "for " + formatDuration(drain.drainingForMs) + ", " + memory + "deadline in " + formatDuration(drain.endsInMs)), bar, createElement("span", "", explainDrain(drain)));
    figure(drain.connections ?? "?", "connections of draining epoch " + drain.epoch + (drain.pid === undefined ? " (another supervisor's)" : ""), details);
  }
  figure(service.handoffs, "handoffs since startup" + (service.refusals ? ", " + service.refusals + " refused" : ""));
  return row;
}

function explainDrain({ connections, busyConnections, sharesUdp, isTerminating }) {
  if (isTerminating) return "being terminated";
  if (sharesUdp) return "shares UDP sockets until its deadline";
  if (connections === undefined) return "has not reported its connections";
  if (connections === 0) return "empty; exits soon, or after drain_time if it buffers telemetry";
  if (busyConnections === 0) return "only idle HTTP connections, closed after drain_time";
  return busyConnections + (busyConnections === 1 ? " connection" : " connections") + " in use";
}

function renderTimeline(name) {
  const box = createElement("div");
  const title = createElement("h3", "", "Epochs");
  title.append(renderRangeButtons());
  box.append(title);
  const now = Date.now();
  const from = now - state.spanMs;
  const place = (at) => 100 * Math.min(1, Math.max(0, (at - from) / state.spanMs));
  const shown = [...state.epochs.values()].filter((one) => one.service === name && (one.ended ?? now) >= from).sort((a, b) => b.attempt - a.attempt).slice(0, 12);
  for (const epoch of shown) {
    const row = createElement("div", "row");
    const end = epoch.ended ?? now;
    const track = createElement("div", "track");
    const part = (className, a, b) => {
      if (a === undefined || b < from || b < a) return;
      const node = createElement("i", className);
      node.style.left = place(a) + "%";
      node.style.width = place(b) - place(a) + "%";
      track.append(node);
    };
    part("begin", epoch.spawned, epoch.live ?? end);
    part("serve", epoch.live, epoch.drains ?? end);
    part("drain", epoch.drains, end);
    if (epoch.died) {
      const mark = createElement("i", "died");
      mark.style.left = "min(calc(100% - 4px), " + place(end) + "%)";
      track.append(mark);
    }
    const what = epoch.ended === undefined ? (epoch.drains ? "draining" : epoch.live ? "serving" : "starting") : epoch.died ? "died" : "exited";
    track.title = "epoch " + epoch.epoch + " " + what + (epoch.spawned ? ", started " + formatTime(epoch.spawned) : "") + (epoch.ended ? ", exited " + formatTime(epoch.ended) : "");
    const label = createElement("div", "name", "epoch " + epoch.epoch + " ");
    label.append(createElement("span", "soft", what));
    row.append(label, track);
    box.append(row);
  }
  const axis = createElement("div", "axis");
  axis.append(createElement("span", "", formatTime(from)), createElement("span", "", formatTime(from + state.spanMs / 2)), createElement("span", "", "now"));
  const legend = createElement("div", "legend");
  for (const [className, text] of [["begin", "starting"], ["serve", "serving"], ["drain", "draining"], ["died", "died"]]) legend.append(createElement("i", className), text);
  box.append(axis, legend);
  return box;
}

const spans = [["2 min", 120e3], ["15 min", 900e3], ["1 h", 3600e3], ["6 h", 21600e3]];

function renderRangeButtons() {
  const box = createElement("span", "spans");
  for (const [label, ms] of spans) {
    const button = createElement("button", "", label);
    button.setAttribute("aria-pressed", String(state.spanMs === ms));
    button.addEventListener("click", () => {
      state.spanMs = ms;
      draw();
    });
    box.append(button);
  }
  return box;
}

const outcomes = { done: "good", failed: "bad", cut_short: "warn", in_progress: "warn", unknown: "warn" };
function formatDrainCounts({ connectionsAtDrain, connectionsAtEnd, outcome, cutReason }) {
  if (connectionsAtDrain === undefined && cutReason === undefined) return "-";
  const state = cutReason ? " cut (" + cutReason + ")" : outcome !== "done" ? " left" : connectionsAtEnd === 0 ? " cut" : " at the last poll";
  return (connectionsAtDrain ?? "?") + ", " + (connectionsAtEnd ?? "?") + state;
}

function renderHandoffRows() {
  return state.handoffs.slice(0, 12).map((entry) => {
    const row = createElement("tr");
    const cell = (text, className) => row.append(createElement("td", className || "", text));
    cell(new Date(entry.at).toLocaleString([], { hour12: false, dateStyle: "short", timeStyle: "medium" }));
    cell(entry.service + " " + entry.from + " \u2192 " + entry.to);
    const outcome = createElement("td");
    outcome.append(createElement("span", "badge " + (entry.isRolledBack ? "bad" : outcomes[entry.outcome]), entry.isRolledBack ? "rolled back" : entry.outcome.replaceAll("_", " ")));
    row.append(outcome);
    cell((entry.who || entry.source));
    cell(entry.liveMs === undefined ? "-" : formatDuration(entry.liveMs));
    cell(entry.drainMs === undefined ? "-" : formatDuration(entry.drainMs));
    cell(formatDrainCounts(entry));
    cell(entry.refusal ? entry.refusal.name + ": " + entry.refusal.detail : entry.envoyVersion ? "Envoy " + entry.envoyVersion : "", "wide");
    return row;
  });
}

const tones = { warn: "warn", error: "bad" };
function renderEvent({ seq, service, wallMs, fact, level, message }) {
  const line = createElement("div");
  line.append(createElement("time", "", formatTime(wallMs)), createElement("span", "soft", service + " "), createElement("span", tones[level] ? "tone " + tones[level] : "", message));
  line.title = "event " + seq + ", " + JSON.stringify(fact);
  return line;
}

function drawSparklines() {
  for (const canvas of document.querySelectorAll("canvas")) {
    const counts = (state.counts.get(canvas.dataset.service) || []).slice(-180);
    if (counts.length < 2) continue;
    const scale = devicePixelRatio || 1;
    const [width, height] = [canvas.clientWidth, canvas.clientHeight];
    Object.assign(canvas, { width: width * scale, height: height * scale });
    const pen = canvas.getContext("2d");
    pen.scale(scale, scale);
    const most = Math.max(1, ...counts.map(({ active }) => active));
    pen.strokeStyle = getComputedStyle(document.documentElement).getPropertyValue("--spark");
    pen.lineWidth = 1.5;
    pen.beginPath();
    counts.forEach(({ active }, at) => pen.lineTo(at * width / (counts.length - 1), height - 2 - active * (height - 4) / most));
    pen.stroke();
  }
}
`;
