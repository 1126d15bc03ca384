import client from "prom-client";

/** USER_HZ, which is 100 on every Linux platform that Deno supports. */
const TICKS_PER_SECOND = 100;

/**
 * Registers the standard `process_*` metrics. prom-client's default set is not used because its `nodejs_eventloop_*`
 * metrics are NaN on Deno (2.6.10 to 2.9.8).
 */
export function addProcessMetrics(registry: client.Registry): void {
  const registers = [registry];
  new client.Counter({
    name: "process_cpu_seconds_total",
    help: "User and system CPU time of epochd, excluding Envoy",
    registers,
    collect() {
      this.reset();
      this.inc(readCpuSeconds());
    },
  });
  new client.Gauge({
    name: "process_resident_memory_bytes",
    help: "Resident memory of epochd",
    registers,
    collect() {
      this.set(Deno.memoryUsage().rss);
    },
  });
  new client.Gauge({
    name: "process_open_fds",
    help: "Open file descriptors of epochd",
    registers,
    collect() {
      this.set([...Deno.readDirSync("/proc/self/fd")].length);
    },
  });
  new client.Gauge({ name: "process_start_time_seconds", help: "Start time of epochd in Unix seconds", registers })
    .set((Date.now() - performance.now()) / 1000);
}

/**
 * Returns user plus system CPU time from fields 14 and 15 of /proc/self/stat. Fields are counted from the end of the
 * process name, which may contain spaces.
 */
function readCpuSeconds(): number {
  const stat = Deno.readTextFileSync("/proc/self/stat");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND;
}
