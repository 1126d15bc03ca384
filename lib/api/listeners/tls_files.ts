import { ContentWatch } from "../../adapters/files/file_watch.ts";
import type { ListenConfig } from "../../config/run_config.ts";

export type TlsFiles = NonNullable<ListenConfig["tls"]>;

const REST_MS = 200;

/** Calls `onChange`, debounced, when a listener's certificate, key or client CA file changes. */
export function watchFiles(secure: TlsFiles, changed: () => void): readonly { close(): void }[] {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const paths = [secure.certPath, secure.keyPath, ...(secure.clientCaPath === undefined ? [] : [secure.clientCaPath])];
  const watches = paths.map((path) => {
    let isFirst = true;
    return new ContentWatch().watch(path, () => {
      if (isFirst) return void (isFirst = false);
      clearTimeout(timer);
      timer = setTimeout(changed, REST_MS);
    }, () => {});
  });
  return [...watches, { close: () => clearTimeout(timer) }];
}
