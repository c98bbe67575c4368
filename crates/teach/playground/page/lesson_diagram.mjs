// Draws the sites and nodes that a lesson's questions refer to.
import { ClusterView } from "#viewer/cluster_view.mjs";

/** @import { ClusterDiagram } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { NetworkDiagram } from "#json" */

/**
 * Returns the element that shows a lesson's diagram.
 * @param {NetworkDiagram} diagram
 */
export function renderLessonDiagram(diagram) {
  const view = new ClusterView({ title: diagram.title });
  view.show(toClusterDiagram(diagram));
  return view.element;
}

/**
 * Labels the nodes with their delay from the first site. Those without a delay are partitioned from it.
 * @param {NetworkDiagram} diagram
 * @returns {ClusterDiagram}
 */
function toClusterDiagram(diagram) {
  const names = diagram.sites.flatMap(({ nodes }) => nodes);
  const sites = diagram.sites.map((site, index) => {
    const detail = index > 0 && site.delay_ms !== null ? `${site.delay_ms} ms` : undefined;
    return { ...site, nodes: site.nodes.map((name) => ({ id: names.indexOf(name), name, detail })) };
  });

  const [first, ...others] = sites;
  const unreachable = others.filter(({ delay_ms }) => delay_ms === null).flatMap(({ nodes }) => nodes);
  /** @type {ClusterDiagram["blockedLinks"]} */
  const blockedLinks = [];
  for (const from of first.nodes) {
    for (const to of unreachable) blockedLinks.push([from.id, to.id], [to.id, from.id]);
  }
  return { sites, blockedLinks };
}
