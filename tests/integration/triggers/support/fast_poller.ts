/**
 * A program that watches the file named by its argument and polls every 10 ms instead of every 10 s, so that a leak in
 * each poll shows within a second. Prints the watch mode and the growth in threads and open files as JSON.
 *
 * @module
 */

import { ContentWatch } from "../../../../lib/adapters/files/file_watch.ts";
import { busyThreadCount, openFileCount } from "../../../support/system/procfs.ts";
import { pause } from "../../../support/until.ts";

const firstMode = Promise.withResolvers<string>();
const watch = new ContentWatch({ pollMs: 10 }).watch(Deno.args[0]!, () => {}, firstMode.resolve);
const mode = await firstMode.promise;
const [threads, files] = [busyThreadCount(Deno.pid), openFileCount(Deno.pid)];
await pause(1_000);
const growth = { threads: busyThreadCount(Deno.pid) - threads, files: openFileCount(Deno.pid) - files };
Deno.stdout.writeSync(new TextEncoder().encode(JSON.stringify({ mode, ...growth })));
watch.close();
