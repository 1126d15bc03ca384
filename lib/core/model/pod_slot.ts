/** One of the two containers of a pod that can run Envoy. */
export type PodSlot = "a" | "b";
