// Generated from Rust by `SNAPSHOTS=overwrite cargo test -p 'schism*' --lib typescript`.

declare module "#json" {
  export type DisplayNames = { clients: Array<string>, keys: Array<string> };
  export type SiteConfig = { name: string, nodes: number, clients: number, witness: boolean, standby?: boolean };
}
