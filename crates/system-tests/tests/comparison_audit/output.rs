//! Splits the output of `compare --verbose` into the cells and the sentences of one system.

const LABEL_WIDTH: usize = 28;
const COLUMN_WIDTH: usize = 26;

pub(crate) struct Output {
    pub rows: Vec<Row>,
    /// The paragraphs below the table that concern the system, each on one line.
    pub sentences: Vec<String>,
}

pub(crate) struct Row {
    /// The last line above the row that has no cells.
    pub heading: String,
    pub label: String,
    pub cell: String,
}

impl Output {
    /// Reads the column with this index, and the sentences that name `system` before their first full stop.
    pub(crate) fn parse(text: &str, column: usize, system: &str) -> Output {
        let (table, rest) = text.split_once("Availability counts").unwrap();
        let (_definition, rest) = rest.split_once("\n\n").unwrap();
        let (prose, _faults_and_timeline) = rest.split_once("fault 0:").unwrap();

        let concerns_system = |line: &&str| line.split(". ").next().unwrap().contains(system);
        let unwrapped = prose.replace("\n  ", " ");
        Output {
            // The first two lines are the title and the names of the systems.
            rows: parse_rows(table.lines().skip(2), column),
            sentences: unwrapped.lines().filter(concerns_system).map(String::from).collect(),
        }
    }

    /// Returns the cell of the first row with this label.
    pub(crate) fn cell(&self, label: &str) -> &str {
        let row = self.rows.iter().find(|row| row.label == label);
        &row.unwrap_or_else(|| panic!("no row is called `{label}`")).cell
    }
}

fn parse_rows<'a>(lines: impl Iterator<Item = &'a str>, column: usize) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    let mut heading = "";
    for line in lines {
        if line.starts_with("availability") || line == "longest write stall" {
            heading = line;
            continue;
        }

        let label = slice(line, 0, LABEL_WIDTH);
        let cell = slice(line, LABEL_WIDTH + column * COLUMN_WIDTH, COLUMN_WIDTH);
        let has_no_cells = line.len() <= LABEL_WIDTH;
        if label.is_empty() || has_no_cells {
            let wrapped = rows.last_mut().unwrap();
            wrapped.label = format!("{} {label}", wrapped.label).trim().to_owned();
            wrapped.cell = format!("{} {cell}", wrapped.cell).trim().to_owned();
        } else {
            let heading = heading.to_owned();
            rows.push(Row { heading, label, cell });
        }
    }
    rows
}

fn slice(line: &str, start: usize, width: usize) -> String {
    let text: String = line.chars().skip(start).take(width).collect();
    text.trim().to_owned()
}

/// Returns the times in `text` that are followed by ` s`, in milliseconds.
pub(crate) fn times_ms(text: &str) -> Vec<u64> {
    let words = words(text);
    let numbers = words.windows(2).filter(|pair| pair[1].trim_end_matches('.') == "s");
    let seconds = numbers.filter_map(|pair| pair[0].parse::<f64>().ok());
    seconds.map(|seconds| (seconds * 1000.0).round() as u64).collect()
}

/// Returns the numbers of the nodes that `text` names, in order.
pub(crate) fn named_nodes(text: &str) -> Vec<u16> {
    let number = |word: &str| word.trim_end_matches('.').strip_prefix('n')?.parse().ok();
    words(text).into_iter().filter_map(number).collect()
}

fn words(text: &str) -> Vec<&str> {
    text.split(|c: char| !c.is_alphanumeric() && !".'".contains(c))
        .collect()
}
