//! The picture of `schism partitions`, with a row for each partition and a column for each system.

use super::report_trait::Report;
use schism_checks::leader_tenures::tenures;
use schism_checks::{CheckName, Verdict};
use schism_faults::schedule::{FaultKind, Target};
use schism_report::html_page::{escape_html, render_partitions};
use schism_report::terminal_style::Highlight;
use schism_report::text::TextBuilder;
use schism_report::text_table::{Column, TextCell, format_rows};
use schism_run::{CompletedRun, RunOutcome};
use serde::{Deserialize, Serialize};

const SPLIT_BRAIN: &str = "split-brain";

/// The results of all partitions of a cluster.
#[derive(Serialize)]
pub(crate) struct PartitionGrid {
    pub nodes: usize,
    pub rows: Vec<PartitionRow>,
}

/// The results of one partition.
#[derive(Serialize)]
pub(crate) struct PartitionRow {
    seed: u64,
    /// The groups of nodes, in which `n1` stands for the leader.
    groups: Vec<Vec<String>>,
    pub cells: Vec<PartitionCell>,
}

/// The result of one system under one partition.
#[derive(Serialize)]
pub(crate) struct PartitionCell {
    system: String,
    /// For each node of each group, whether a write of its client began and was acknowledged during the partition.
    serves: Vec<Vec<bool>>,
    /// For each node of each group, whether it acts as leader at the end of the partition.
    #[serde(skip)]
    leads: Vec<Vec<bool>>,
    /// `split-brain`, the name of another failed check, `inconclusive`, or empty for a pass.
    problem: &'static str,
    replay: String,
}

/// The parts of a [`PartitionCell`] that need the trace and the history of its run.
#[derive(Serialize, Deserialize)]
pub(crate) struct PartitionActivity {
    serves: Vec<Vec<bool>>,
    leads: Vec<Vec<bool>>,
}

impl PartitionRow {
    /// Creates a row from the groups of positions. It has no cells yet.
    pub(crate) fn new(seed: u64, groups: &[Vec<usize>]) -> PartitionRow {
        let names = |group: &Vec<usize>| group.iter().map(|position| format!("n{}", position + 1)).collect();
        PartitionRow {
            seed,
            groups: groups.iter().map(names).collect(),
            cells: Vec::new(),
        }
    }
}

impl PartitionActivity {
    /// Summarizes a run that has at most one fault, a partition, and one client at each site.
    pub(crate) fn new(run: &CompletedRun) -> PartitionActivity {
        PartitionActivity {
            serves: Self::mark_sites_by_group(run, &Self::served_sites(run)),
            leads: Self::mark_sites_by_group(run, &Self::leading_sites(run)),
        }
    }

    /// Returns the indexes of the sites whose client had a write served during the partition.
    fn served_sites(run: &CompletedRun) -> Vec<usize> {
        let patterns = &run.plan.spec.patterns;
        let phase = patterns.start()..patterns.until();

        // Each site has one client, so a client's number is the index of its site.
        run.history
            .operations
            .iter()
            .filter(|operation| operation.is_acknowledged_write())
            .filter(|write| write.start > phase.start && write.end < phase.end)
            .map(|write| write.client as usize)
            .collect()
    }

    /// Returns the indexes of the sites whose node acts as leader at the end of the partition.
    fn leading_sites(run: &CompletedRun) -> Vec<usize> {
        let end = run.plan.spec.patterns.until();

        // Each site has one node, and nodes are numbered from 1.
        tenures(&run.trace)
            .iter()
            .filter(|tenure| tenure.from < end && end <= tenure.until)
            .map(|tenure| tenure.node.index() - 1)
            .collect()
    }

    /// Returns, for each site in each group of the partition, whether its index is in `marked`.
    fn mark_sites_by_group(run: &CompletedRun, marked: &[usize]) -> Vec<Vec<bool>> {
        let sites: Vec<Target> = run
            .spec
            .settings
            .sites
            .iter()
            .map(|site| Target(site.name.clone()))
            .collect();
        let is_marked = |site: &Target| marked.iter().any(|index| sites[*index] == *site);

        let groups = match run.plan.faults().first().map(|fault| &fault.kind) {
            Some(FaultKind::Partition(partition)) => &partition.groups[..],
            // Without a partition, all sites form one group.
            _ => std::slice::from_ref(&sites),
        };
        groups
            .iter()
            .map(|group| group.iter().map(is_marked).collect())
            .collect()
    }
}

impl PartitionCell {
    pub(crate) fn new(outcome: &RunOutcome, activity: PartitionActivity, replay: String) -> PartitionCell {
        let problem = match outcome.violations.first() {
            _ if outcome.violates(CheckName::SplitBrain) => SPLIT_BRAIN,
            Some(violation) => violation.check.name(),
            None if outcome.verdict == Verdict::Pass => "",
            None => outcome.verdict.name(),
        };

        PartitionCell {
            system: outcome.system.clone(),
            serves: activity.serves,
            leads: activity.leads,
            problem,
            replay,
        }
    }

    fn to_text(&self) -> TextCell {
        let mark = |serves: &bool| if *serves { '#' } else { '.' };
        let groups: Vec<String> = self
            .serves
            .iter()
            .map(|group| group.iter().map(mark).collect())
            .collect();
        let marks = groups.join("|");

        // Leave room for a separator after each node, so that the problems of all rows line up.
        let nodes = self.serves.concat().len();
        let line = format!("{marks:width$}{}", self.problem, width = 2 * nodes);
        TextCell {
            lines: vec![line],
            highlight: (!self.problem.is_empty()).then_some(Highlight::Bad),
        }
    }

    fn to_html(&self, groups: &[Vec<String>]) -> String {
        let mut picture = String::new();
        let mut descriptions = Vec::new();
        for (index, names) in groups.iter().enumerate() {
            let (html, description) = self.render_group(index, names);
            picture += &html;
            descriptions.push(description);
        }

        let problem = self.problem;
        let label = format!("{}. {} {problem}", self.system, descriptions.join(" "));
        let label = escape_html(label.trim_end());
        let summary = format!("<summary aria-label=\"{label}\">{picture}<em>{problem}</em></summary>");
        let replay = escape_html(&self.replay);
        format!("<td><details>{summary}<code>{replay}</code></details></td>")
    }

    /// Returns the HTML of a group of nodes, and its description for a screen reader.
    fn render_group(&self, group: usize, names: &[String]) -> (String, String) {
        let mut html = String::new();
        let mut descriptions = Vec::new();
        for (node, name) in names.iter().enumerate() {
            let (tag, service) = if self.serves[group][node] {
                ("b", "serves")
            } else {
                ("s", "waits")
            };
            let role = if self.leads[group][node] { "leader" } else { "node" };

            let description = format!("{role} {name} {service}");
            html += &format!("<{tag} class=\"{role}\" title=\"{description}\">{name}</{tag}>");
            descriptions.push(description);
        }

        let description = format!("Group of {}: {}.", names.len(), descriptions.join(", "));
        (format!("<span>{html}</span>"), description)
    }
}

impl PartitionGrid {
    fn title(&self) -> String {
        format!("All {} partitions of {} nodes", self.rows.len(), self.nodes)
    }

    /// Returns the name of each system, and the number of partitions under which it has a split-brain.
    fn totals(&self) -> impl Iterator<Item = (&str, usize)> {
        let count = |column: usize| {
            self.rows
                .iter()
                .filter(|row| row.cells[column].problem == SPLIT_BRAIN)
                .count()
        };
        self.rows[0]
            .cells
            .iter()
            .enumerate()
            .map(move |(column, cell)| (cell.system.as_str(), count(column)))
    }

    /// Renders a page in which a click on a cell shows its command.
    pub(crate) fn to_html(&self) -> String {
        let headings: String = self
            .totals()
            .map(|(system, count)| format!("<th>{} <small>split-brain in {count}</small></th>", escape_html(system)))
            .collect();

        let mut table = format!("<tr>{headings}</tr>\n");
        for row in &self.rows {
            let cells: String = row.cells.iter().map(|cell| cell.to_html(&row.groups)).collect();
            table += &format!("<tr>{cells}</tr>\n");
        }
        render_partitions(&self.title(), &table)
    }

    fn text_table(&self) -> Vec<Vec<TextCell>> {
        let headings = ["seed", "partition"]
            .into_iter()
            .chain(self.totals().map(|(system, _)| system));
        let heading_row = headings.map(|heading| TextCell::from(heading.to_owned())).collect();

        let mut table = vec![heading_row];
        for PartitionRow { seed, groups, cells } in &self.rows {
            let groups: Vec<String> = groups.iter().map(|group| group.join(" ")).collect();
            let mut row = vec![TextCell::from(seed.to_string()), TextCell::from(groups.join(" | "))];
            row.extend(cells.iter().map(PartitionCell::to_text));
            table.push(row);
        }
        table
    }
}

impl Report for PartitionGrid {
    const KIND: &str = "partitions";

    fn write_text(&self, text: &mut TextBuilder) {
        text.paragraph(
            None,
            format!("{}. n1 is the leader, and each node has one client.", self.title()),
        );
        for line in format_rows(&[Column::Right, Column::Left], self.text_table(), text.style) {
            text.line(line);
        }
        text.line("# the client's writes are acknowledged   . the client waits");

        let totals: Vec<String> = self
            .totals()
            .map(|(system, count)| format!("{count} under {system}"))
            .collect();
        text.paragraph(None, format!("partitions with split-brain: {}", totals.join(", ")));

        let example = self
            .rows
            .iter()
            .flat_map(|row| &row.cells)
            .find(|cell| !cell.problem.is_empty())
            .unwrap_or(&self.rows[0].cells[0]);
        text.line("replay any cell with its system and seed, as in:");
        text.line(format!("  {}", example.replay));
    }
}
