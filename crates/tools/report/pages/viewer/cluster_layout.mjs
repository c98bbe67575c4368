// Geometry of the cluster diagram. The sites surround the links in two columns, and each node and client has a row of
// its own, with its log or name on the outside. Links and messages stay between the columns, so they never cover a
// text. Constants are in multiples of the font size.

/** @import { Box, Point } from "#viewer/types/dom.d.ts" */
/** @import { Curve, DiagramColumn, ClusterDiagram, ClusterLayout } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { ClusterSite, DiagramMessage, DiagramRow, DiagramSize } from "#viewer/types/cluster_diagram.d.ts" */

/** Font sizes in pixels: the default size below which clients are omitted, and the largest size. */
const FONT_SIZE = { comfortable: 16, max: 32 };
const MAX_CLIENTS_PER_SITE = 5;

export const TITLE_HEIGHT = 1.35;
const SITE_GAP = 0.5;
const PADDING = 0.4;
/** The smallest spaces between a site and the middle, and inside a site for the links between its nodes. */
const MIDDLE_MARGIN = 1.1;
const LOCAL_LINKS_WIDTH = 2;
/** The distance of an arrow's ends from those of its link, so that the two directions do not coincide. */
const LANE_OFFSET = 0.3;
/** The size of a node or ticket, and the smallest height of its row. */
const NODE = { width: 4.2, height: 2.5, row: 4.4 };
const TABLE_NODE = { width: 6.2, height: 1.6, row: 2.1 };
const TICKET = { width: 4.8, height: 1.45, row: 1.75 };
const TABLE_TICKET = { ...TICKET, width: TABLE_NODE.width };
/** The widths of the columns of a table of logs. */
export const TABLE_WIDTHS = { links: 3.2, crown: 1.6, cell: 1.65, gap: 4.5, deleted: 3.6 };
/** The most by which the links of a table are widened, for the labels of messages. */
const MAX_EXTRA_LINKS_WIDTH = 6;
/** The factor by which rows may grow to fill the height. */
const MAX_STRETCH = 1.4;

/**
 * Returns the nodes of all sites.
 * @param {ClusterDiagram} diagram
 */
export const nodesOf = ({ sites }) => sites.flatMap(({ nodes }) => nodes);

/**
 * Returns every unordered pair of nodes.
 * @param {number[]} nodes
 */
export const nodePairs = (nodes) => nodes.flatMap((a, index) => nodes.slice(index + 1).map((b) => [a, b]));

/** @param {Box} box */
export const centreOf = ({ x, y, width, height }) => ({ x: x + width / 2, y: y + height / 2 });

/**
 * @param {Point} centre
 * @param {number} width
 * @param {number} height
 * @returns {Box}
 */
export const boxAround = ({ x, y }, width, height) => ({ x: x - width / 2, y: y - height / 2, width, height });

/**
 * Returns the box that covers a horizontal or vertical segment.
 * @param {Point[]} segment
 * @param {number} thickness
 */
export const boxAlong = ([a, b], thickness) =>
  boxAround(
    { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 },
    Math.abs(a.x - b.x) || thickness,
    Math.abs(a.y - b.y) || thickness,
  );

/**
 * Returns the box between two x coordinates, in either order.
 * @param {number} a
 * @param {number} b
 * @param {number} y
 * @param {number} height
 */
const boxBetween = (a, b, y, height) => ({ x: Math.min(a, b), y, width: Math.abs(a - b), height });

/**
 * Distributes the sites over the columns, from left to right, and keeps at most `maxClients` clients of each.
 * @param {ClusterDiagram} diagram
 * @param {number} maxClients
 * @returns {ClusterSite[][]}
 */
function assignColumns(diagram, maxClients) {
  const sites = diagram.sites.map((site) => ({ ...site, clients: (site.clients ?? []).slice(0, maxClients) }));
  if (diagram.logColumns) return [sites];

  if (sites.length === 1) {
    const [site] = sites;
    const half = Math.floor(site.nodes.length / 2);
    return [[{ ...site, nodes: site.nodes.slice(0, half) }], [{ ...site, nodes: site.nodes.slice(half), clients: [] }]];
  }

  /** @type {ClusterSite[][]} */
  const columns = [[], []];
  for (const site of sites) {
    const [first, second] = columns.map((column) => column.length + nodesOf({ sites: column }).length);
    columns[first <= second ? 0 : 1].push(site);
  }
  const isMirrored = sites[0]?.name.includes("east") || sites[1]?.name.includes("west");
  return isMirrored ? columns.toReversed() : columns;
}

/** @param {ClusterDiagram} diagram */
const nodeSize = ({ logColumns }) => (logColumns ? TABLE_NODE : NODE);

/**
 * Returns the smallest height of a column.
 * @param {ClusterDiagram} diagram
 * @param {ClusterSite[]} sites
 */
function columnHeight(diagram, sites) {
  let height = (sites.length - 1) * SITE_GAP;
  for (const { nodes, clients } of sites) {
    height += TITLE_HEIGHT + clients.length * TICKET.row + nodes.length * nodeSize(diagram).row;
  }
  return height;
}

/**
 * Returns the height that a diagram needs, in multiples of the font size.
 * @param {ClusterDiagram} diagram
 * @param {number} [maxClients]
 */
export const requiredHeight = (diagram, maxClients = 1) =>
  Math.max(TITLE_HEIGHT, ...assignColumns(diagram, maxClients).map((sites) => columnHeight(diagram, sites)));

/**
 * Returns the width that a diagram needs, and the largest that it can use.
 * @param {ClusterDiagram} diagram
 */
function widthRange(diagram) {
  if (diagram.logColumns) {
    const { links, crown, cell, gap, deleted } = TABLE_WIDTHS;
    const cells = cell * diagram.logColumns;
    const min = links + TABLE_NODE.width + crown + cells + gap + deleted + 2 * PADDING;
    return { min, max: min + MAX_EXTRA_LINKS_WIDTH + cells };
  }

  const hasSideContent = diagram.sites.some(({ nodes, clients }) => clients?.length || nodes.some(({ log }) => log));
  return hasSideContent ? { min: 26.5, max: 44 } : { min: 20, max: 36 };
}

/**
 * Places the sites, nodes and clients. Positions depend on their numbers but not on their state, so nothing moves
 * during playback.
 * @param {ClusterDiagram} diagram
 * @param {DiagramSize} size
 * @returns {ClusterLayout}
 */
export function layoutCluster(diagram, size) {
  const { width, height, minFontSize = FONT_SIZE.comfortable, maxFontSize = FONT_SIZE.max } = size;
  const widths = widthRange(diagram);
  const largestFont = Math.min(Math.max(maxFontSize, minFontSize), width / widths.min);
  const availableHeight = height / Math.min(minFontSize, largestFont);

  // A conflict needs both of its receipts, even if they are in one site.
  const conflicting = diagram.sites.map(({ clients = [] }) => clients.filter(({ ticket }) => ticket?.tone === "bad"));
  const minClients = Math.max(1, ...conflicting.map(({ length }) => length));
  let maxClients = MAX_CLIENTS_PER_SITE;
  while (maxClients > minClients && requiredHeight(diagram, maxClients) > availableHeight) maxClients -= 1;

  const required = requiredHeight(diagram, maxClients);
  // Slightly smaller text leaves space between the rows.
  const spaciousFont = Math.max(minFontSize, (0.88 * height) / required);
  const em = Math.min(largestFont, spaciousFont, height / required);
  // If the text is kept small, the space between the rows is for labels.
  const stretch = Math.min(size.maxFontSize ? Infinity : MAX_STRETCH, height / (required * em));
  const bounds = boxAround({ x: width / 2, y: height / 2 }, Math.min(width, widths.max * em), required * em * stretch);

  const middle = diagram.logColumns ? bounds.x : width / 2;
  /** @type {ClusterLayout} */
  const layout = { em, bounds, middle, sites: [], nodes: new Map(), clients: new Map() };
  const columns = measureColumns(diagram, layout);
  for (const [index, sites] of assignColumns(diagram, maxClients).entries()) {
    placeSites(diagram, layout, columns[index], sites, stretch);
  }

  if (diagram.sites.length === 1) {
    // The only site spans all columns.
    const [first] = layout.sites;
    const panel = { ...bounds, y: first.panel.y, height: bounds.height - first.title.height };
    layout.sites = [{ ...first, panel }];
  }
  return layout;
}

/**
 * @param {ClusterDiagram} diagram
 * @param {ClusterLayout} layout
 * @returns {DiagramColumn[]}
 */
function measureColumns(diagram, { em, bounds, middle }) {
  const spareWidth = bounds.width - widthRange(diagram).min * em;
  if (diagram.logColumns) {
    const port = middle + TABLE_WIDTHS.links * em + Math.min(spareWidth / 2, MAX_EXTRA_LINKS_WIDTH * em);
    return [{ outward: 1, inner: middle, outer: middle + bounds.width, port }];
  }

  // Most of the spare width goes to the links, whose messages have labels.
  const margin = MIDDLE_MARGIN * em + 0.15 * spareWidth;
  const localWidth = LOCAL_LINKS_WIDTH * em + 0.2 * spareWidth;
  return [-1, 1].map((outward) => ({
    outward,
    inner: middle + outward * margin,
    outer: middle + (outward * bounds.width) / 2,
    port: middle + outward * (margin + localWidth),
  }));
}

/**
 * Adds the sites of a column to the layout. The rows of clients grow by `stretch`, and the nodes share the rest.
 * @param {ClusterDiagram} diagram
 * @param {ClusterLayout} layout
 * @param {DiagramColumn} column
 * @param {ClusterSite[]} sites
 * @param {number} stretch
 */
function placeSites(diagram, layout, column, sites, stretch) {
  const { em, bounds } = layout;
  const clientHeight = TICKET.row * em * stretch;
  const clientGrowth = sites.flatMap(({ clients }) => clients).length * (clientHeight - TICKET.row * em);
  const spareHeight = bounds.height - columnHeight(diagram, sites) * em - clientGrowth;
  const nodeHeight = nodeSize(diagram).row * em + spareHeight / Math.max(1, nodesOf({ sites }).length);

  let top = bounds.y;
  for (const site of sites) {
    const title = boxBetween(column.port, column.outer, top, TITLE_HEIGHT * em);
    const clientsHeight = site.clients.length * clientHeight;
    const nodesHeight = site.nodes.length * nodeHeight;
    const panel = boxBetween(column.inner, column.outer, top + title.height, clientsHeight + nodesHeight);
    layout.sites.push({ site, title, panel, column });

    // In a table, the logs directly follow the heading with their indexes.
    const clientsTop = diagram.logColumns ? panel.y + nodesHeight : panel.y;
    const ticket = diagram.logColumns ? TABLE_TICKET : TICKET;
    for (const [index, { id }] of site.clients.toSorted((a, b) => a.id - b.id).entries()) {
      layout.clients.set(id, placeRow(column, clientsTop + index * clientHeight, clientHeight, ticket, em));
    }

    const nodesTop = diagram.logColumns ? panel.y : panel.y + clientsHeight;
    for (const [index, { id }] of site.nodes.entries()) {
      const row = placeRow(column, nodesTop + index * nodeHeight, nodeHeight, nodeSize(diagram), em);
      if (index === 0) row.top = top - (SITE_GAP * em) / 3;
      layout.nodes.set(id, row);
    }
    top = panel.y + panel.height + SITE_GAP * em;
  }
}

/**
 * @param {DiagramColumn} column
 * @param {number} top
 * @param {number} height
 * @param {typeof NODE} size
 * @param {number} em
 * @returns {DiagramRow}
 */
function placeRow(column, top, height, size, em) {
  const { port, outer, outward } = column;
  // The badge below a node needs more space than the crown above it.
  const y = top + height / 2 - (size === NODE ? 0.15 * em : 0);
  const bodyEnd = port + outward * size.width * em;
  const padding = outward * PADDING * em;
  return {
    x: port,
    y,
    top,
    column,
    body: boxBetween(port, bodyEnd, y - (size.height * em) / 2, size.height * em),
    side: boxBetween(bodyEnd + padding, outer - padding, top, height),
  };
}

/**
 * Returns the path between two rows. Within a column, it is an arc whose depth grows with the distance.
 * @param {ClusterLayout} layout
 * @param {DiagramRow} from
 * @param {DiagramRow} to
 * @returns {Curve}
 */
export function curveBetween({ bounds, middle }, from, to) {
  const { inner, port } = from.column;
  const depth = 1.3 * Math.sqrt(Math.abs(from.y - to.y) / bounds.height);
  const x = from.column === to.column ? port + (inner - port) * depth : middle;
  return [from, { x, y: from.y }, { x, y: to.y }, to];
}

/**
 * Returns the path of the link between two nodes.
 * @param {ClusterLayout} layout
 * @param {number[]} link
 */
export const linkCurve = (layout, [a, b]) => curveBetween(layout, layout.nodes.get(a), layout.nodes.get(b));

/**
 * Returns the path of a message, or null if one of its hosts is not drawn. That of a dropped message ends at the first
 * of the `barriers` on its way, or else at the fraction `dropPlace`.
 * @param {ClusterLayout} layout
 * @param {DiagramMessage} message
 * @param {Point[][]} barriers
 * @param {number} dropPlace
 * @returns {Curve | null}
 */
export function messagePath(layout, { from, to, isDropped }, barriers, dropPlace) {
  const [sender, receiver] = [from, to].map(({ node, client }) => layout.nodes.get(node) ?? layout.clients.get(client));
  if (!sender || !receiver) return null;

  const offset = LANE_OFFSET * layout.em;
  const curve = curveBetween(layout, { ...sender, y: sender.y - offset }, { ...receiver, y: receiver.y + offset });
  if (!isDropped) return curve;

  /** @param {Point} point */
  const isAtBarrier = ({ x, y }) =>
    barriers.some(([a, b]) => isBetween(x, a.x, b.x, 2 * offset) && isBetween(y, a.y, b.y, 2 * offset));
  for (let fraction = 0.1; fraction < 0.9; fraction += 0.005) {
    if (isAtBarrier(pointOnCurve(curve, fraction))) return startOfCurve(curve, fraction);
  }
  return startOfCurve(curve, dropPlace);
}

/** @type {(value: number, a: number, b: number, tolerance: number) => boolean} */
const isBetween = (value, a, b, tolerance) => Math.min(a, b) - tolerance < value && value < Math.max(a, b) + tolerance;

/**
 * Returns the part of a curve up to a fraction, by de Casteljau's algorithm.
 * @param {Curve} curve
 * @param {number} fraction
 * @returns {Curve}
 */
export function startOfCurve(curve, fraction) {
  /** @type {(a: Point, b: Point) => Point} */
  const between = (a, b) => ({ x: a.x + (b.x - a.x) * fraction, y: a.y + (b.y - a.y) * fraction });
  const first = between(curve[0], curve[1]);
  return [curve[0], first, between(first, between(curve[1], curve[2])), pointOnCurve(curve, fraction)];
}

/**
 * @param {Curve} curve
 * @param {number} fraction
 * @returns {Point}
 */
export function pointOnCurve(curve, fraction) {
  const rest = 1 - fraction;
  const weights = [rest ** 3, 3 * rest ** 2 * fraction, 3 * rest * fraction ** 2, fraction ** 3];
  /** @param {keyof Point} axis */
  const coordinate = (axis) => curve.reduce((sum, point, index) => sum + point[axis] * weights[index], 0);
  return { x: coordinate("x"), y: coordinate("y") };
}

/**
 * Returns the position of a link's cross or button. Links between the columns intersect at their centres.
 * @param {ClusterLayout} layout
 * @param {number[]} link
 */
export function linkAnchor(layout, link) {
  const [a, b] = link.map((node) => layout.nodes.get(node)).sort((first, second) => first.x - second.x);
  return pointOnCurve(curveBetween(layout, a, b), a.column === b.column ? 0.5 : 0.35);
}

/**
 * Returns the one of `links` that is nearest to a point, or null if none is near.
 * @param {ClusterLayout} layout
 * @param {number[][]} links
 * @param {Point} point
 */
export function findLinkAt(layout, links, point) {
  let nearest = null;
  let shortest = layout.em / 2;
  for (const link of links) {
    const curve = linkCurve(layout, link);
    for (let fraction = 0; fraction <= 1; fraction += 0.02) {
      const { x, y } = pointOnCurve(curve, fraction);
      const distance = Math.hypot(x - point.x, y - point.y);
      if (distance >= shortest) continue;

      nearest = link;
      shortest = distance;
    }
  }
  return nearest;
}

/**
 * Returns the line segments, as `[from, to]`, between all neighbouring nodes that are on different `sides`.
 * @param {ClusterLayout} layout
 * @param {number[][]} sides
 * @returns {Point[][]}
 */
export function partitionSegments({ nodes, bounds, middle, em }, sides) {
  const rows = [...nodes].map(([id, { top, column }]) => ({
    top,
    column,
    side: sides.find((side) => side.includes(id)),
  }));
  const columns = [-1, 1].map((outward) => rows.filter(({ column }) => column.outward === outward));
  const changes = columns.flatMap((column) => column.filter(({ side }, at) => at > 0 && side !== column[at - 1].side));
  const segments = changes.map(({ top, column }) => [middle, column.outer].map((x) => ({ x, y: top })));
  if (columns.some((column) => !column.length)) return segments;

  const tops = [bounds.y + TITLE_HEIGHT * em, ...changes.map(({ top }) => top)].sort((a, b) => a - b);
  for (const [index, top] of tops.entries()) {
    const bottom = tops[index + 1] ?? bounds.y + bounds.height;
    const [left, right] = columns.map((column) => column.findLast((row) => row.top <= top) ?? column[0]);
    if (left.side !== right.side) segments.push([top, bottom].map((y) => ({ x: middle, y })));
  }
  return segments;
}
