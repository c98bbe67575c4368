// The global variables of the viewer.

import type { RaftView } from "#viewer/raft_view.mjs";
import type { Run } from "#viewer/types/model.d.ts";
import type { View } from "#viewer/view.mjs";

declare global {
  /** The viewer's state, for the playground, the browser's console and tests. */
  var schism: { runs: Run[]; view: View; raftView: RaftView };

  interface Window {
    schism?: typeof schism;
  }
}
