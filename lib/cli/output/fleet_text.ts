import type { Member, NamedStatus } from "../../fleet/status.ts";
import { formatDuration, sanitiseLine } from "../../observe/format.ts";
import { formatTable } from "./table.ts";
import type { Colour, Paint } from "./terminal.ts";

const STATE_COLOURS: Readonly<Record<Member["state"], Colour>> = {
  current: "green",
  behind: "dim",
  moving: "yellow",
  failed: "red",
  silent: "yellow",
};

/** Formats each fleet as a summary line and a table of its nodes, for `epochd fleet status`. */
export function formatFleets(fleets: readonly NamedStatus[], nowMs: number, paint: Paint): string {
  return `${fleets.map((fleet) => formatFleet(fleet, nowMs, paint)).join("\n\n")}\n`;
}

function formatFleet({ name, status }: NamedStatus, nowMs: number, paint: Paint): string {
  const { phase, updated = 0, nodes = 0, conditions = [], members = [] } = status;
  const head = phase === undefined
    ? paint("bold", name)
    : `${paint("bold", name)}: ${phase}, ${updated} of ${nodes} nodes`;
  const conditionLines = conditions.filter(({ type, status }) => (type === "Current") !== (status === "True"))
    .map(({ type, message }) => `  ${paint(type === "Stopped" ? "red" : "yellow", sanitiseLine(message))}`);
  const usual = { envoy: findMostCommon(members, "envoy"), bootstrap: findMostCommon(members, "bootstrap") };
  const rows = members.map((member) => [
    formatMemberName(member),
    member.state,
    member.envoy ?? "-",
    member.bootstrap ?? "-",
    member.epoch === undefined ? "-" : `${member.epoch}${member.drains ? " (drains)" : ""}`,
    member.liveAt === undefined ? "-" : formatDuration(Math.max(0, nowMs - Date.parse(member.liveAt))),
    member.probation ?? "-",
    String(member.refusals ?? "-"),
    sanitiseLine(member.problem ?? ""),
  ]);
  const titles = ["NODE", "STATE", "ENVOY", "BOOTSTRAP", "EPOCH", "LIVE FOR", "PROBATION", "REFUSED", ""];
  const [first = "", ...lines] = formatTable([titles, ...rows]);
  const coloured = lines.map((line, at) => {
    const { state, envoy, bootstrap } = members[at]!;
    const name = formatMemberName(members[at]!);
    const marked: [string | undefined, Colour][] = [[state, STATE_COLOURS[state]]];
    // Highlight values that differ from those of most nodes.
    if (envoy !== usual.envoy) marked.push([envoy, "yellow"]);
    if (bootstrap !== usual.bootstrap) marked.push([bootstrap, "yellow"]);
    return name +
      marked.reduce(
        (text, [cell, colour]) => cell ? text.replace(cell, paint(colour, cell)) : text,
        line.slice(name.length),
      );
  });
  return [head, ...conditionLines, ...[first, ...coloured].map((line) => `  ${line}`)].join("\n");
}

function formatMemberName({ node, service }: Member): string {
  return service === undefined ? node : `${node} ${service}`;
}

function findMostCommon(members: readonly Member[], key: "envoy" | "bootstrap"): string | undefined {
  const counts = new Map<string, number>();
  for (const { [key]: value } of members) if (value !== undefined) counts.set(value, (counts.get(value) ?? 0) + 1);
  return [...counts].toSorted(([, one], [, other]) => other - one)[0]?.[0];
}
