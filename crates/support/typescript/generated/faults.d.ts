// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.

declare module "#json" {
  export type Fault = { at_ms: number, for_ms?: number | null, origin?: Origin } & FaultKindFields;
  export type FaultCatalogueEntry = { clicks: Array<PlaygroundMenuItem>, name: string, family: FaultFamily, title:
    string, summary: string, fields: Array<FieldDescriptor>, min_nodes: number, impact: NodeImpact } & ({ "nemesis":
    "by_default" } | { "nemesis": "if_named" } | { "nemesis": "never", "reason": string });
  export type FaultFamily = "partition" | "delay" | "messages" | "process" | "disk" | "clock" | "members";
  export type FaultKindFields = { fault: string, target?: string, groups?: Array<Array<string>> };
  export type FieldDescriptor = { name: string, description: string };
  export type NodeImpact = "available" | "unavailable" | "stopped";
  export type Origin = "listed" | "generated" | "background" | "enumerated";
  export type PlaygroundMenuItem = { on: string, label: string, fault: FaultKindFields, for_ms?: number };
}
