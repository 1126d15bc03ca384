import { asJsonObject, asObjectList, getProtoField, type JsonObject } from "../../base/proto_json.ts";

/** The only overload action that leaves connections in the accept queue. Other limits accept and close them. */
export const STOP_ACCEPTING_ACTION = "envoy.overload_actions.stop_accepting_connections";

/** Whether a bootstrap file, or the `--config-yaml` that Envoy merges over it, has {@link STOP_ACCEPTING_ACTION}. */
export function canStopAccepting(trees: readonly JsonObject[]): boolean {
  return trees.flatMap((tree) => asObjectList(asJsonObject(getProtoField(tree, "overload_manager"))?.actions))
    .some(({ name }) => name === STOP_ACCEPTING_ACTION);
}
