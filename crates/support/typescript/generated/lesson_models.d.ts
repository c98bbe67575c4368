// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.

declare module "#json" {
  export type CheckedClaim = { name: string, statement: string | null, variant: string, predicted: number, measured:
    number | null, unit: string, tolerance: number, holds: boolean, rationale: string };
  export type DiagramSite = { name: string, nodes: Array<string>, delay_ms: number | null };
  export type EvidenceTable = { title: string, header: Array<string>, rows: Array<Array<string>> };
  export type NetworkDiagram = { title: string, sites: Array<DiagramSite> };
}
