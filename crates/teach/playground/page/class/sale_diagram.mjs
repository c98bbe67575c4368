// The cluster diagram of a live sale. Does not touch the DOM.

/** @import { PlayerView, ServerView, TeacherView } from "#json" */
/** @import { DirectedLink } from "#viewer/types/data.d.ts" */
/** @import { DiagramClient, ClusterDiagram, DiagramNode, DiagramTicket } from "#viewer/types/cluster_diagram.d.ts" */

export const SITE_NAMES = ["west", "east"];
/** @type {PlayerView["outcome"][]} The order in which a site's customer is chosen for the picture. */
const OUTCOME_ORDER = ["yours", "asking", "unknown", "sold", null];

/**
 * Returns the diagram. The ID of a node is its index in `view.servers`.
 * @param {TeacherView} view
 * @returns {ClusterDiagram}
 */
export function saleDiagram(view) {
  const sites = SITE_NAMES.map((name, side) => ({
    name,
    nodes: view.servers.filter((server) => server.side === side).map((server) => diagramNode(view, server)),
    clients: diagramClients(view, side),
  }));
  return { sites, blockedLinks: view.is_partitioned ? linksBetweenSites(view.servers) : [] };
}

/** @param {ServerView[]} servers */
function linksBetweenSites(servers) {
  /** @type {DirectedLink[]} */
  const links = [];
  for (const from of servers.keys()) {
    for (const to of servers.keys()) {
      if (servers[from].side !== servers[to].side) links.push([from, to]);
    }
  }
  return links;
}

/**
 * @param {TeacherView} view
 * @param {ServerView} server
 * @returns {DiagramNode}
 */
function diagramNode({ servers, stores: [store] }, server) {
  const { name, role, term, log } = server;
  const entries = log.map(({ seat, buyer, state }) => ({ text: `${seat} ${buyer}`, state }));
  const node = { id: servers.indexOf(server), name, log: entries };
  if (role === "crashed") return { ...node, fault: role };
  if (store === "dual-primary") return { ...node, role, detail: role === "leader" ? "primary" : "" };

  const pending = role === "leader" && log.findLast(({ state }) => state === "uncommitted");
  return {
    ...node,
    role,
    detail: `term ${term}`,
    term,
    badge: pending ? { text: `${pending.copies} of ${servers.length} copies`, tone: "" } : null,
  };
}

/**
 * Returns the customer of a site who is closest to owning the seat on sale.
 * @param {TeacherView} view
 * @param {number} side
 * @returns {DiagramClient[]}
 */
function diagramClients({ players, seat, holders }, side) {
  /** @type {Record<PlayerView["outcome"], DiagramTicket>} */
  const tickets = {
    yours: { text: `${seat} ✓`, tone: holders.length > 1 ? "bad" : "good" },
    asking: { text: `${seat}?`, tone: "" },
    unknown: { text: "no reply", tone: "grey" },
    sold: { text: "taken", tone: "grey" },
  };

  const customers = players.filter((player) => player.side === side);
  customers.sort((a, b) => OUTCOME_ORDER.indexOf(a.outcome) - OUTCOME_ORDER.indexOf(b.outcome));
  return customers.slice(0, 1).map(({ id, name, outcome }) => ({ id, name, ticket: tickets[outcome] }));
}
