// The button that opens the run of a slide in the Raft view.
import { buildElement } from "#viewer/elements.mjs";
import { hasRaftState } from "#viewer/raft_steps.mjs";
import { RaftView } from "#viewer/raft_view.mjs";

/** @import { Slide } from "#slides/types.d.ts" */

const BUTTON_ID = "inspect";

/** @type {RaftView | undefined} */
let raftView;

/**
 * Returns the button, or null if `slide` shows no run of Raft.
 * @param {Slide} slide
 */
export function renderRaftButton(slide) {
  if (slide.network) return null;
  const panel = slide.panels.find(({ run }) => hasRaftState(run));
  if (!panel) return null;

  const onclick = () => {
    raftView ??= createRaftView();
    raftView.load(panel.title, [panel.run]);
    raftView.open({ system: panel.run.system, t: slide.from });
  };
  const attributes = { type: "button", class: "link", id: BUTTON_ID, onclick };
  return buildElement("p", {}, buildElement("button", attributes, "Step through it in the Raft view"));
}

function createRaftView() {
  return new RaftView(document.body.appendChild(buildElement("section", { hidden: true })), {
    closeLabel: "Lesson",
    // The URL identifies the lesson, and not a step of its run.
    onMove: () => {},
    onClose: () => document.getElementById(BUTTON_ID)?.focus(),
  });
}

/** Closes the Raft view, which would cover the next page. */
export function closeRaftView() {
  raftView?.open(null);
}
