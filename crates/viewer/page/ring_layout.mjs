// Geometry of the ring diagram: the positions of nodes, clients and sites on a canvas. Independent of time.
import { visibleClients } from "#viewer/seat_sale.mjs";

/** @import { Site } from "#viewer/types/data.d.ts" */
/** @import { Point } from "#viewer/types/dom.d.ts" */
/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { RingLayout, RingPosition, RingSite, RingTarget } from "#viewer/types/ring.d.ts" */

/** Node radius as a fraction of the canvas size, and its limits in pixels. */
const NODE_RADIUS = { fraction: 0.073, min: 17, max: 42 };
/** Angle of the first site in a tall layout. */
const ANGLE_TOP = -Math.PI / 2;
/** Heights in a column of clients, in node radii: of a site's name, and of a client with its receipt. */
const ROW_HEIGHT = { name: 1.1, client: 2.3 };
/** Maximum number of customers drawn per site, in the wide and the tall layout. */
const MAX_CUSTOMERS = { wide: 5, tall: 3 };

/**
 * Returns the angle of the first site in a wide diagram: on the left if it is the west, and on the right otherwise. The
 * other sites follow clockwise.
 * @param {Site[]} sites
 */
const firstSiteAngle = ([first]) => (first?.name.includes("west") ? Math.PI : 0);

/**
 * Places the nodes of a run on an ellipse, grouped by site. Each site's clients are placed outside the ellipse. In the
 * result, `positions` is keyed by host number and `clients` by client number. The `out` field of a position is the unit
 * vector that points away from the ring.
 * @param {Run} run
 * @param {number} width
 * @param {number} height
 * @returns {RingLayout}
 */
export function layoutRing(run, width, height) {
  const tall = height > width * 1.15;
  const idealRadius = tall ? Math.min(width * 0.12, height * 0.06) : Math.min(width, height) * NODE_RADIUS.fraction;
  const unit = Math.min(NODE_RADIUS.max, Math.max(NODE_RADIUS.min, idealRadius));
  const centre = { x: width / 2, y: height / 2 + unit * (tall ? 0 : 0.4) };
  const inner = tall
    ? { x: width / 2 - unit * 1.6, y: Math.min(height / 2 - unit * 5.3, width) }
    : { x: Math.min(width / 2 - unit * 4.3, Math.max(height * 0.42, unit * 5.2)), y: height / 2 - unit * 2.1 };
  // Clients go along the edge, leaving room for a receipt.
  const outer = tall
    ? { x: width / 2 - unit, y: inner.y + unit * 3.2 }
    : { x: width / 2 - Math.min(unit * 2.2, 52), y: height / 2 - unit * 1.7 };
  /**
   * @param {Point} ellipse
   * @param {number} angle
   */
  const at = (ellipse, angle) => ({
    x: centre.x + ellipse.x * Math.cos(angle),
    y: centre.y + ellipse.y * Math.sin(angle),
    out: { x: Math.cos(angle), y: Math.sin(angle) },
  });

  /** @type {Map<number, RingPosition>} */
  const positions = new Map();
  // A site without nodes also gets a slot.
  const slots = run.sites.map((site) => Math.max(1, site.nodes.length));
  const slotCount = slots.reduce((sum, slot) => sum + slot, 0);
  const step = (2 * Math.PI) / Math.max(1, slotCount);
  let angle = (tall ? ANGLE_TOP : firstSiteAngle(run.sites)) - ((slots[0] - 1) / 2) * step;
  const isAlone = run.nodes.length === 1;
  const sites = run.sites.map((site, index) => {
    const from = angle;
    const middle = from + ((slots[index] - 1) / 2) * step;
    for (const [number, node] of site.nodes.entries()) {
      positions.set(node, isAlone ? { ...centre, out: { x: 0, y: -1 } } : at(inner, from + number * step));
    }
    angle = from + slots[index] * step;
    const shown = visibleClients(
      run,
      site,
      tall
        ? MAX_CUSTOMERS.tall
        : Math.min(MAX_CUSTOMERS.wide, Math.floor((height / unit - 1 - ROW_HEIGHT.name) / ROW_HEIGHT.client)),
    );
    return {
      name: site.name,
      nodes: site.nodes,
      clients: shown,
      from,
      rim: at(outer, middle),
      centre: at(inner, middle),
    };
  });

  /** @type {RingLayout} */
  const ring = { width, height, tall, unit, centre, inner, outer, step, positions, clients: new Map(), sites, at };
  if (tall) {
    for (const site of sites) {
      placeClientsInRow(ring, site);
    }
  } else {
    for (const side of [-1, 1]) {
      placeClientsInColumn(
        ring,
        sites.filter(({ rim }) => (rim.out.x < -1e-9 ? -1 : 1) === side),
        side,
      );
    }
  }
  for (const [index, { client_host: host }] of run.sites.entries()) {
    if (host !== null) positions.set(host, sites[index].rim);
  }
  return ring;
}

/**
 * Places a site's clients along the edge of a tall ring, and its name at the left edge.
 * @param {RingLayout} layout
 * @param {RingSite} site
 */
function placeClientsInRow({ width, unit, clients }, site) {
  const { rim } = site;
  const count = site.clients.length;
  const spacing = Math.min(unit * 3, (width - unit) / count);
  site.clients.forEach((client, number) => {
    const along = (number - (count - 1) / 2) * spacing;
    clients.set(client, { x: rim.x - rim.out.y * along, y: rim.y + rim.out.x * along, out: rim.out, spacing });
  });
  site.label = { x: 1, y: rim.y - Math.sign(rim.out.y) * unit * 1.35 };
}

/**
 * Places the clients of `sites` in one column, to the left (`side` is -1) or right (1) of a wide ring. Each site's name
 * goes above its clients or, if it has none, beside its nodes.
 * @param {RingLayout} layout
 * @param {RingSite[]} sites
 * @param {number} side
 */
function placeClientsInColumn({ height, unit, centre, outer, clients }, sites, side) {
  const x = centre.x + side * outer.x;
  const rows = sites.reduce((sum, site) => sum + site.clients.length, 0);
  const namesHeight = sites.filter((site) => site.clients.length).length * ROW_HEIGHT.name * unit;
  const spacing = Math.min(unit * ROW_HEIGHT.client, (height - unit - namesHeight) / rows);
  let y = Math.min(centre.y, height / 2) - (rows * spacing + namesHeight) / 2;

  for (const site of sites.toSorted((a, b) => a.rim.y - b.rim.y)) {
    if (!site.clients.length) {
      site.label = { x: site.centre.x + side * unit * 2.2, y: site.centre.y - unit * 1.2 };
      continue;
    }
    site.label = { x, y: y + (ROW_HEIGHT.name * unit) / 2 };
    y += ROW_HEIGHT.name * unit;
    site.rim = { ...site.rim, x, y: y + (site.clients.length * spacing) / 2 };
    // The clients follow the nodes' clockwise order.
    for (const client of side < 0 ? site.clients.toReversed() : site.clients) {
      clients.set(client, { x, y: y + spacing * 0.3, out: site.rim.out, spacing });
      y += spacing;
    }
  }
}

/**
 * Returns the node or link at a point, as `{ node }` or `{ link: [a, b] }`, or null if there is neither. Customers are
 * not hit-tested, because they have their own buttons.
 * @param {Run} run
 * @param {RingLayout} ring
 * @param {number} x
 * @param {number} y
 * @returns {RingTarget | null}
 */
export function hitTestRing(run, ring, x, y) {
  /** @param {Point} position */
  const distanceTo = (position) => Math.hypot(position.x - x, position.y - y);
  const node = run.nodes.find((id) => distanceTo(ring.positions.get(id)) <= ring.unit * 1.15);
  if (node !== undefined) return { node };

  let nearest = null;
  let distance = 9;
  for (const link of nodePairs(run)) {
    const [a, b] = link.map((end) => ring.positions.get(end));
    const dx = b.x - a.x;
    const dy = b.y - a.y;
    const along = ((x - a.x) * dx + (y - a.y) * dy) / (dx * dx + dy * dy || 1);
    const offset = along < 0 || along > 1 ? Infinity : Math.hypot(x - a.x - along * dx, y - a.y - along * dy);
    if (offset < distance) {
      nearest = link;
      distance = offset;
    }
  }
  return nearest && { link: nearest };
}

/**
 * Returns the line segments, as `[from, to]`, that separate the `sides` of a partition. Each starts just outside the
 * ring, between two nodes on different sides. Two sides get one straight line if it clears every node. Otherwise, the
 * segments meet at the centre.
 * @param {RingLayout} ring
 * @param {number[][]} sides
 * @returns {Point[][]}
 */
export function partitionSegments(ring, sides) {
  /** @param {number} node */
  const sideOf = (node) => sides.findIndex((side) => side.includes(node));
  const order = ring.sites.flatMap(({ nodes, from }) =>
    nodes.map((node, number) => ({ node, angle: from + number * ring.step })),
  );
  const rim = { x: ring.inner.x + ring.unit * 1.7, y: ring.inner.y + ring.unit * 1.7 };
  const gaps = order
    .filter(({ node }, index) => sideOf(node) !== sideOf(order[(index + 1) % order.length].node))
    .map(({ angle }) => ring.at(rim, angle + ring.step / 2));

  if (gaps.length === 2) {
    const [a, b] = gaps;
    // The distance from the line, which is positive on one side of the line and negative on the other.
    /** @param {Point} point */
    const offset = ({ x, y }) => ((b.x - a.x) * (y - a.y) - (b.y - a.y) * (x - a.x)) / Math.hypot(b.x - a.x, b.y - a.y);
    /** @param {number} sign */
    const isClear = (sign) =>
      order.every(({ node }) => offset(ring.positions.get(node)) * (sideOf(node) ? sign : -sign) > ring.unit * 1.2);
    if (isClear(1) || isClear(-1)) return [gaps];
  }
  return gaps.map((gap) => [gap, ring.centre]);
}

/**
 * Returns every unordered pair of nodes.
 * @param {{ nodes: number[] }} group
 */
export function nodePairs({ nodes }) {
  return nodes.flatMap((a, index) => nodes.slice(index + 1).map((b) => [a, b]));
}
