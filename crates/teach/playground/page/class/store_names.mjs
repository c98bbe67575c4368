/** The names of the stores within a sentence. */
export const STORE_NAMES = { "dual-primary": "dual-primary", raft: "Raft" };
