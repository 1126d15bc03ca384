import { ContentWatch } from "../../adapters/files/file_watch.ts";
import type { ListenConfig } from "../../config/run_config.ts";

export type TlsFiles = NonNullable<ListenConfig["tls"]>;

const DEBOUNCE_MS = 200;

/** Calls `onChange`, debounced, when a listener's certificate, key or client CA file changes. */
export function watchTlsFiles(files: TlsFiles, onChange: () => void): readonly { close(): void }[] {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const paths = [files.certPath, files.keyPath, ...(files.clientCaPath === undefined ? [] : [files.clientCaPath])];
  const watches = paths.map((path) => {
    let isFirst = true;
    return new ContentWatch().watch(path, () => {
      if (isFirst) return void (isFirst = false);
      clearTimeout(timer);
      timer = setTimeout(onChange, DEBOUNCE_MS);
    });
  });
  return [...watches, { close: () => clearTimeout(timer) }];
}
