//! Replaces the sites of a run. Clients are numbered across sites, so their names and operations are renumbered to stay
//! at the same site.

use schism_scenario::{RunSettings, SiteConfig};
use std::ops::Range;

/// The numbers of each site's clients, before and after an edit.
pub(super) struct ClientRenumbering {
    before: Vec<Range<u32>>,
    after: Vec<Range<u32>>,
}

/// Replaces the sites in `settings`. The caller must apply the result to the listed operations.
#[must_use]
pub(super) fn replace_sites(settings: &mut RunSettings, sites: &[SiteConfig]) -> ClientRenumbering {
    let renumbering = ClientRenumbering {
        before: client_ranges(&settings.sites),
        after: client_ranges(sites),
    };

    settings.sites = sites.to_vec();
    if !settings.names.clients.is_empty() {
        settings.names.clients = renumbering.move_names(&settings.names.clients);
    }
    renumbering
}

impl ClientRenumbering {
    /// Renumbers the client of an operation. If that client was removed, the last one of its site takes over.
    ///
    /// Returns `false` if the site has no clients left.
    pub(super) fn reassign(&self, client: &mut u32) -> bool {
        for (before, after) in self.before.iter().zip(&self.after) {
            if before.contains(client) && !after.is_empty() {
                let position = *client - before.start;
                *client = (after.start + position).min(after.end - 1);
                return true;
            }
        }
        false
    }

    fn move_names(&self, names: &[String]) -> Vec<String> {
        let mut moved = Vec::new();
        for (site, clients) in self.after.iter().enumerate() {
            let mut old_clients = self.before.get(site).cloned().unwrap_or_default();
            for client in clients.clone() {
                let name = old_clients.next().and_then(|old| names.get(old as usize));
                moved.push(name.cloned().unwrap_or_else(|| format!("Client {client}")));
            }
        }
        moved
    }
}

fn client_ranges(sites: &[SiteConfig]) -> Vec<Range<u32>> {
    let mut ranges = Vec::new();
    let mut start = 0;
    for site in sites {
        let end = start + u32::from(site.clients);
        ranges.push(start..end);
        start = end;
    }
    ranges
}
