//! Diagrams of the sites and nodes that a lesson's questions refer to.

use serde::Serialize;

/// A diagram of sites and their nodes. It shows only the links from the first site to each of the others.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct NetworkDiagram {
    /// The caption.
    pub title: String,
    /// The sites, of which there are at least two.
    pub sites: Vec<DiagramSite>,
}

/// A site in a [`NetworkDiagram`].
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct DiagramSite {
    /// The name of the site.
    pub name: &'static str,
    /// The names of the site's nodes.
    pub nodes: Vec<String>,
    /// The one-way delay from the first site, in milliseconds, or `None` if a partition separates the two.
    pub delay_ms: Option<u64>,
}

impl NetworkDiagram {
    /// Creates a diagram from the name and number of nodes of each site. Nodes are numbered consecutively across sites,
    /// as in a scenario. `delay_ms` returns a site's [`DiagramSite::delay_ms`].
    pub(crate) fn new(
        title: impl Into<String>,
        sites: &[(&'static str, u16)],
        delay_ms: impl Fn(&str) -> Option<u64>,
    ) -> NetworkDiagram {
        let mut names = (1..).map(|number| format!("n{number}"));
        let mut diagram_sites = Vec::new();
        for &(name, node_count) in sites {
            let nodes = names.by_ref().take(node_count.into()).collect();
            diagram_sites.push(DiagramSite {
                name,
                nodes,
                delay_ms: delay_ms(name),
            });
        }

        NetworkDiagram {
            title: title.into(),
            sites: diagram_sites,
        }
    }
}
