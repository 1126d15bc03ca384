import { buildPage, type Page } from "./document.ts";
import { script } from "./script.ts";

const body = `<header>
<h1>epochd</h1>
<span class="soft" id="what"></span>
<span class="badge warn push" id="link" role="status">connecting</span>
<a class="soft" href="reference">API</a>
</header>
<main>
<p class="notice bad" id="problem" role="alert" hidden></p>
<form class="card" id="login" hidden>
<span id="why"></span>
<input id="key" type="password" autocomplete="off" aria-label="API key" placeholder="epochd_...">
<button>Show</button>
</form>
<div id="services"><noscript>This page needs JavaScript; <code>epochd status --watch</code> shows the same.</noscript></div>
<section class="card">
<h2>Recent handoffs</h2>
<div class="scroll"><table>
<thead><tr><th>started</th><th>epochs</th><th>outcome</th><th>requested by</th><th>LIVE after</th><th>drained</th><th>connections</th><th></th></tr></thead>
<tbody id="handoffs"></tbody>
</table></div>
</section>
<section class="card">
<h2>Events</h2>
<div class="log" id="events" tabindex="0"></div>
</section>
</main>`;

let cached: Promise<Page> | undefined;

/**
 * Returns the status page, building it on first use. The page contains no data. Its script fetches that from the API.
 */
export function statusPage(): Promise<Page> {
  return cached ??= buildPage({ title: "epochd", body, script });
}
