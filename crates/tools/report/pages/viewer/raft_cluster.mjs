// The cluster in the Raft view: a card for each node, the links between them, and the messages in flight.
// Lengths are in em, so the diagram scales with the view.
import { buildElement, createSvgElement } from "#viewer/elements.mjs";
import { raftTermColour } from "#viewer/raft_log_grid.mjs";
import { raftRoleOf, rpcLabel } from "#viewer/raft_messages.mjs";
import { currentVoteOf } from "#viewer/raft_sentences.mjs";
import { isBlockingAt } from "#viewer/run_model.mjs";

/** @import { RaftSteps } from "#viewer/raft_steps.mjs" */
/** @import { Box, Point } from "#viewer/types/dom.d.ts" */
/** @import { NodeState, NodeStates, Run } from "#viewer/types/model.d.ts" */
/** @import { Card, RaftSelection, Route, Rpc, Step } from "#viewer/types/raft.d.ts" */

/** The size of the diagram and of a node's card, as in raft.css. */
const CLUSTER_SIZE = { width: 35, height: 30 };
const CARD_SIZE = { width: 9, height: 5.3 };
/** Messages keep to the right-hand side of their link by this distance, so that the two directions do not coincide. */
const LANE_OFFSET = 0.5;
/** The space that a label leaves around a card, so that the heads of arrows stay visible, and around another label. */
const CARD_MARGIN = 1.2;
const LABEL_MARGIN = 0.3;
/** The number of characters after which the label of a message is cut off. */
const MAX_LABEL_LENGTH = 22;

/**
 * Returns the centre and size of each node's card, on an ellipse.
 * @param {number[]} nodes
 */
function layoutCards(nodes) {
  const scale = nodes.length > 7 ? 0.78 : nodes.length > 5 ? 0.88 : 1;
  const width = CARD_SIZE.width * scale;
  const height = CARD_SIZE.height * scale;
  const angles = nodes.map((_, i) => (2 * Math.PI * i) / nodes.length);

  // Stretch the polygon until the outermost cards touch the edges.
  /**
   * @param {number[]} values
   * @param {number} length
   * @param {number} size
   */
  const spread = (values, length, size) => {
    const low = Math.min(...values);
    const high = Math.max(...values);
    return values.map((value) =>
      high - low < 0.01 ? length / 2 : size / 2 + 0.4 + ((value - low) / (high - low)) * (length - size - 0.8),
    );
  };
  const xs = spread(angles.map(Math.sin), CLUSTER_SIZE.width, width);
  const ys = spread(
    angles.map((angle) => -Math.cos(angle)),
    CLUSTER_SIZE.height,
    height,
  );
  return new Map(nodes.map((node, i) => [node, { x: xs[i], y: ys[i], width, height, scale }]));
}

/**
 * Returns the directed links that are partitioned at a step, as `"from to"`.
 * @param {Step} step
 */
function partitionedLinksAt({ faults, t }) {
  return new Set(
    faults.filter((fault) => isBlockingAt(fault, t)).flatMap(({ links }) => links.map((link) => link.join(" "))),
  );
}

/**
 * Returns whether a message is lost at a step, or is waiting at a partition and will be lost.
 * @param {Rpc} rpc
 * @param {Step} step
 */
export function isDroppedAt({ lostAt, from, to }, step) {
  return lostAt <= step.until || (lostAt < Infinity && partitionedLinksAt(step).has(`${from} ${to}`));
}

/**
 * @param {Rpc} rpc
 * @param {Step} step
 */
function rpcStatusAt(rpc, step) {
  if (isDroppedAt(rpc, step)) return "dropped";
  if (step.received.includes(rpc)) return "received";
  return step.sent.includes(rpc) ? "sent" : "in-flight";
}

/**
 * Builds the diagram for the states after `step`. The `rpcs` on one link share a label. `onSelect` receives `{ node }`
 * or `{ link }`, and `selection` is the current one.
 * @param {RaftSteps} model
 * @param {Step} step
 * @param {NodeStates} states
 * @param {Rpc[]} rpcs
 * @param {RaftSelection | null} selection
 * @param {(selection: RaftSelection) => void} onSelect
 */
export function buildNodeCards(model, step, states, rpcs, selection, onSelect) {
  const { nodes, name } = model.run;
  const cards = layoutCards(nodes);
  const blocked = partitionedLinksAt(step);
  const svg = createSvgElement("svg", {
    viewBox: `0 0 ${CLUSTER_SIZE.width} ${CLUSTER_SIZE.height}`,
    "aria-hidden": "true",
  });

  // Each direction of a link is the half next to its sender, so a one-way partition is half a dashed line.
  for (const [from, a] of cards) {
    for (const [to, b] of cards) {
      if (from !== to) {
        svg.append(
          createSvgElement("path", {
            class: blocked.has(`${from} ${to}`) ? "link cut" : "link",
            d: `M${a.x} ${a.y}L${(a.x + b.x) / 2} ${(a.y + b.y) / 2}`,
          }),
        );
      }
    }
  }

  /** @type {Route[]} */
  const routes = [...groupRpcsByLink(rpcs, step)].map(([link, [rpc, ...others]]) => {
    const isDropped = isDroppedAt(rpc, step);
    const text = `${isDropped ? "\u2715 " : ""}${rpcLabel(rpc).slice(0, MAX_LABEL_LENGTH)}${others.length ? ` +${others.length}` : ""}`;
    const status = rpcStatusAt(rpc, step);
    return { link, rpc, text, status, from: cards.get(rpc.from), to: cards.get(rpc.to) };
  });

  // In the second pass, each label also avoids those that were placed after it.
  for (const route of [...routes, ...routes]) {
    route.box = placeRpcLabel(
      route,
      routes.filter((other) => other !== route && other.box),
      [...cards.values()],
    );
  }

  const labels = routes.map(({ link, rpc, text, status, from, to, box }) => {
    const classes = `${status} ${rpc.purpose?.startsWith("vote") ? "vote" : "append"} ${rpc.isAccepted === false ? "refused" : ""}`;
    svg.append(buildRpcArrow(from, box, to, classes));
    return buildElement(
      "button",
      {
        type: "button",
        class: `raft-rpc ${classes}`,
        "data-key": `link ${link}`,
        "data-message": rpc.message.id,
        style: `left: ${box.x}em; top: ${box.y}em; scale: ${from.scale}`,
        "aria-label": `${text} from ${name(rpc.from)} to ${name(rpc.to)}, ${status}`,
        "aria-pressed": String(selection?.link === link),
        onclick: () => onSelect({ link }),
      },
      buildElement("span", {}, text),
    );
  });
  return [
    svg,
    ...nodes.map((node) => buildNodeCard(model, step, states.get(node), cards.get(node), selection, onSelect)),
    ...labels,
  ];
}

/** Builds the items of the legend for the labels of messages. */
export function buildRpcKeys() {
  return [
    ["received", "message received in this step"],
    ["in-flight", "in flight"],
  ].map(([status, meaning]) => buildElement("li", {}, buildElement("i", { class: `raft-rpc-key ${status}` }), meaning));
}

/**
 * Groups messages by directed link. The messages of the step itself come first.
 * @param {Rpc[]} rpcs
 * @param {Step} step
 */
export function groupRpcsByLink(rpcs, step) {
  /** @param {Rpc} rpc */
  const rank = (rpc) => (step.received.includes(rpc) ? 0 : step.sent.includes(rpc) ? 1 : 2);
  /** @type {Map<string, Rpc[]>} */
  const links = new Map();
  for (const rpc of [...rpcs].sort((a, b) => rank(a) - rank(b))) {
    const link = `${rpc.from} ${rpc.to}`;
    if (!links.has(link)) links.set(link, []);
    links.get(link).push(rpc);
  }
  return links;
}

/**
 * Returns the area by which two boxes overlap if one is enlarged by `margin`.
 * @param {Box} a
 * @param {Box} b
 * @param {number} margin
 */
function overlapArea(a, b, margin) {
  return (
    Math.max(0, (a.width + b.width) / 2 + margin - Math.abs(a.x - b.x)) *
    Math.max(0, (a.height + b.height) / 2 + margin - Math.abs(a.y - b.y))
  );
}

/**
 * Returns the line segments that stand for a message: the two halves of its arrow, and the diagonals of its label.
 * @param {Route} route
 * @param {Box} box
 */
function segmentsOf({ from, to }, box) {
  /**
   * @param {number} dx
   * @param {number} dy
   */
  const corner = (dx, dy) => ({ x: box.x + (dx * box.width) / 2, y: box.y + (dy * box.height) / 2 });
  return [
    [from, box],
    [box, to],
    [corner(-1, -1), corner(1, 1)],
    [corner(-1, 1), corner(1, -1)],
  ];
}

/**
 * @param {Point[]} first
 * @param {Point[]} second
 */
function segmentsCross([a, b], [c, d]) {
  /**
   * @param {Point} p
   * @param {Point} q
   * @param {Point} r
   */
  const side = (p, q, r) => (q.x - p.x) * (r.y - p.y) - (q.y - p.y) * (r.x - p.x);
  return side(a, b, c) * side(a, b, d) < 0 && side(c, d, a) * side(c, d, b) < 0;
}

/**
 * Returns the box for the label of a route: near its link, off the `cards`, and clear of the `others` and their arrows.
 * @param {Route} route
 * @param {Route[]} others
 * @param {Card[]} cards
 */
function placeRpcLabel(route, others, cards) {
  const { from, to, text, status } = route;
  const width = (text.length * 0.5 + 1.2) * from.scale;
  const height = 1.7 * from.scale;
  const dx = to.x - from.x;
  const dy = to.y - from.y;
  const length = Math.hypot(dx, dy);
  const fraction = { received: 0.6, sent: 0.44 }[status] ?? 0.5;
  const obstacles = others.flatMap((other) => segmentsOf(other, other.box));
  /**
   * @param {number} value
   * @param {number} size
   * @param {number} limit
   */
  const clamp = (value, size, limit) => Math.min(Math.max(value, size / 2), limit - size / 2);

  let best = { x: from.x, y: from.y, width, height, cost: Infinity };
  for (let along = 0.2; along <= 0.8; along += 0.04) {
    for (let aside = -7; aside <= 7; aside += 0.5) {
      const x = clamp(from.x + dx * along - (dy / length) * aside, width, CLUSTER_SIZE.width);
      const y = clamp(from.y + dy * along + (dx / length) * aside, height, CLUSTER_SIZE.height);
      const box = { x, y, width, height, cost: Math.abs(along - fraction) * 8 + Math.abs(aside - LANE_OFFSET) };
      for (const card of cards) {
        box.cost += 20 * overlapArea(box, card, LABEL_MARGIN) + 2 * overlapArea(box, card, CARD_MARGIN);
      }
      for (const other of others) box.cost += 20 * overlapArea(box, other.box, LABEL_MARGIN);
      if (box.cost >= best.cost) continue;
      for (const segment of segmentsOf(route, box)) {
        box.cost += 2 * obstacles.filter((obstacle) => segmentsCross(segment, obstacle)).length;
      }
      if (box.cost < best.cost) best = box;
    }
  }
  return best;
}

/**
 * Builds an arrow from one card through a label to another card. For a dropped message, the second half is faint.
 * @param {Card} from
 * @param {Point} label
 * @param {Card} to
 * @param {string} classes
 */
function buildRpcArrow(from, label, to, classes) {
  const offset = LANE_OFFSET / Math.hypot(to.x - from.x, to.y - from.y);
  /** @param {Box} card */
  const edgeOf = (card) => {
    const dx = label.x - card.x;
    const dy = label.y - card.y;
    const scale = 1 / Math.max(Math.abs(dx) / (card.width / 2 + 0.35), Math.abs(dy) / (card.height / 2 + 0.35), 1);
    return [card.x + dx * scale - (to.y - from.y) * offset, card.y + dy * scale + (to.x - from.x) * offset];
  };

  const start = edgeOf(from);
  const end = edgeOf(to);
  const angle = (Math.atan2(end[1] - label.y, end[0] - label.x) * 180) / Math.PI;
  const head = createSvgElement("path", {
    class: "head",
    d: "M0.15 0L-0.75 0.38L-0.75 -0.38z",
    transform: `translate(${end}) rotate(${angle})`,
  });
  return createSvgElement(
    "g",
    { class: `raft-arrow ${classes}` },
    createSvgElement("path", { d: `M${start}L${label.x} ${label.y}` }),
    createSvgElement("g", {}, createSvgElement("path", { d: `M${label.x} ${label.y}L${end}` }), head),
  );
}

/**
 * @param {RaftSteps} model
 * @param {Step} step
 * @param {NodeState} state
 * @param {Card} card
 * @param {RaftSelection | null} selection
 * @param {(selection: RaftSelection) => void} onSelect
 */
function buildNodeCard({ run, narrator }, step, state, { x, y, scale }, selection, onSelect) {
  const hasStarted = narrator.firstStarts.get(state.node)?.index <= step.index;
  const role = state.up ? (raftRoleOf(state) ?? "no role") : hasStarted ? "crashed" : "not started";
  const candidate = currentVoteOf(state);
  const vote = !narrator.hasVotes ? "vote ?" : candidate ? `voted ${run.name(candidate)}` : "no vote";
  const style = `left: ${x}em; top: ${y}em; scale: ${scale}; --term: ${state.term === null ? "var(--well)" : raftTermColour(state.term)}`;
  return buildElement(
    "button",
    {
      type: "button",
      class: `raft-node ${role} ${state.node === step.node ? "acting" : ""}`,
      "data-key": `node ${state.node}`,
      style,
      "aria-pressed": String(selection?.node === state.node),
      onclick: () => onSelect({ node: state.node }),
    },
    buildElement("span", { class: "raft-role" }, buildElement("b", {}, run.name(state.node)), " ", role),
    buildElement("span", { class: "raft-vote" }, buildElement("b", {}, `term ${state.term ?? "?"}`), " ", vote),
    buildElectionTimer(run, step, state),
  );
}

/**
 * @param {Run} run
 * @param {Step} step
 * @param {NodeState} state
 */
function buildElectionTimer({ events }, step, { up, paused, timer }) {
  const remaining = timer && Math.max(0, timer.from + timer.duration - step.until);
  const idleText = !up ? "" : events.names.includes("election_timer") ? "no election timer" : "timer not reported";
  const text = paused ? "\u2016 paused" : timer ? `timeout in ${Math.round(remaining)} ms` : idleText;
  return buildElement(
    "span",
    {
      class: `raft-timer ${paused ? "paused" : ""}`,
      style: `--left: ${timer ? (100 * remaining) / timer.duration : 0}%`,
    },
    text,
  );
}
