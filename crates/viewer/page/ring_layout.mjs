// Geometry of the ring diagram: the positions of nodes, clients and sites on a canvas. Independent of time.
import { visibleClients } from "./seat_sale.mjs";

/** Node radius as a fraction of the canvas size, and its limits in pixels. */
const NODE_RADIUS = { fraction: 0.073, min: 15, max: 42 };
/** Angle of the first site: on the right in a wide layout, at the top in a tall one. */
const ANGLE_RIGHT = 0;
const ANGLE_TOP = -Math.PI / 2;
/** Maximum number of customers drawn per site, in the wide and the tall layout. */
const MAX_CUSTOMERS = { wide: 5, tall: 3 };

/**
* Places the nodes of a run on an ellipse, grouped by site. Each site's clients are placed outside the ellipse. In the
* result, `positions` is keyed by host number and `clients` by client number. The `out` field of a position is the unit
* vector that points away from the ring.
 */
export function layoutRing(run, width, height) {
  const tall = height > width * 1.15;
  const unit = Math.min(NODE_RADIUS.max, Math.max(NODE_RADIUS.min, tall ? Math.min(width * 0.12, height * 0.06) : Math.min(width, height) * NODE_RADIUS.fraction));
  const centre = { x: width / 2, y: height / 2 + unit * (tall ? 0 : 0.4) };
  const inner = tall
    ? { x: width / 2 - unit * 1.6, y: Math.min(height / 2 - unit * 5.3, width) }
    : { x: Math.min(width / 2 - unit * 4.3, height * 0.42), y: height / 2 - unit * 2.1 };
  // Clients go along the edge, leaving room for a receipt.
  const outer = tall
    ? { x: width / 2 - unit, y: inner.y + unit * 3.2 }
    : { x: width / 2 - Math.max(unit * 1.2, 52), y: height / 2 - unit * 1.7 };
  const at = (ellipse, angle) => ({
    x: centre.x + ellipse.x * Math.cos(angle), y: centre.y + ellipse.y * Math.sin(angle),
    out: { x: Math.cos(angle), y: Math.sin(angle) },
  });
  const [positions, clients] = [new Map(), new Map()];
  // A site without nodes also gets a slot.
  const slots = run.sites.map((site) => Math.max(1, site.nodes.length));
  const step = (2 * Math.PI) / Math.max(1, slots.reduce((sum, slot) => sum + slot, 0));
  let angle = (tall ? ANGLE_TOP : ANGLE_RIGHT) - ((slots[0] - 1) / 2) * step;
  const isAlone = run.nodes.length === 1;
  const sites = run.sites.map((site, index) => {
    const from = angle;
    const middle = from + ((slots[index] - 1) / 2) * step;
    site.nodes.forEach((node, number) => positions.set(node, isAlone ? { ...centre, out: { x: 0, y: -1 } } : at(inner, from + number * step)));
    const shown = visibleClients(run, site, tall ? MAX_CUSTOMERS.tall : MAX_CUSTOMERS.wide);
    const [rim, count] = [at(outer, middle), shown.length];
    const spacing = tall ? Math.min(unit * 3, (width - unit) / count) : Math.min(unit * 2.3, (height - unit * 2) / count);
    shown.forEach((client, number) => {
      const along = (number - (count - 1) / 2) * spacing;
      clients.set(client, { x: rim.x - rim.out.y * along, y: rim.y + rim.out.x * along, out: rim.out, spacing });
    });
    if (site.client_host !== null) positions.set(site.client_host, rim);
    angle = from + slots[index] * step;
    return { name: site.name, nodes: site.nodes, clients: shown, from, until: angle - step, middle };
  });
  return { width, height, tall, unit, centre, inner, outer, step, positions, clients, sites, at };
}

/**
* Returns the node or link at a point, as `{ node }` or `{ link: [a, b] }`, or null if there is neither. Customers are
* not hit-tested, because they have their own buttons.
 */
export function hitTestRing(run, ring, x, y) {
  const distanceTo = (position) => Math.hypot(position.x - x, position.y - y);
  const node = run.nodes.find((id) => distanceTo(ring.positions.get(id)) <= ring.unit * 1.15);
  if (node !== undefined) return { node };
  let [nearest, distance] = [null, 9];
  for (const link of nodePairs(run)) {
    const [a, b] = link.map((end) => ring.positions.get(end));
    const [dx, dy] = [b.x - a.x, b.y - a.y];
    const along = ((x - a.x) * dx + (y - a.y) * dy) / (dx * dx + dy * dy || 1);
    const offset = along < 0 || along > 1 ? Infinity : Math.hypot(x - a.x - along * dx, y - a.y - along * dy);
    if (offset < distance) [nearest, distance] = [link, offset];
  }
  return nearest && { link: nearest };
}

/** Returns every unordered pair of nodes. */
export function nodePairs({ nodes }) {
  return nodes.flatMap((a, index) => nodes.slice(index + 1).map((b) => [a, b]));
}
