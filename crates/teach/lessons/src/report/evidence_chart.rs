//! Converts evidence tables to charts by detecting numeric columns and their units.

use schism_lesson_models::evidence_tables::EvidenceTable;
use serde::Serialize;

/// The placeholder for a missing value.
const MISSING_VALUE: &str = "-";

/// An evidence table and the numeric series extracted from it.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct EvidenceChart {
    /// The title of the table.
    pub title: String,
    /// The name of the first column, which is the x-axis.
    pub x_axis_name: String,
    /// The values of the first column.
    pub labels: Vec<String>,
    /// Whether the first column holds times in seconds instead of names.
    pub is_timeline: bool,
    /// The numeric columns.
    pub series: Vec<ChartSeries>,
    /// The source table.
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub table: EvidenceTable,
}

/// A numeric column of a [`EvidenceChart`].
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ChartSeries {
    /// The name of the column.
    pub name: String,
    /// The unit of the values, which may be empty.
    pub unit: String,
    /// The value in each row, or `None` where it is missing.
    pub values: Vec<Option<f64>>,
}

impl EvidenceChart {
    /// Uses the first column of `table` as the x axis, and each other column that is numeric as a series.
    pub fn from_table(table: &EvidenceTable) -> EvidenceChart {
        let column = |index: usize| {
            table
                .rows
                .iter()
                .map(move |row| row.get(index).map_or("", String::as_str))
        };

        let mut series = Vec::new();
        for (index, name) in table.header.iter().enumerate().skip(1) {
            if let Some((unit, values)) = parse_numeric_column(column(index)) {
                series.push(ChartSeries {
                    name: name.clone(),
                    unit,
                    values,
                });
            }
        }

        EvidenceChart {
            title: table.title.clone(),
            x_axis_name: table.header.first().cloned().unwrap_or_default(),
            is_timeline: parse_numeric_column(column(0)).is_some(),
            labels: column(0).map(String::from).collect(),
            series,
            table: table.clone(),
        }
    }
}

/// Parses a column into its unit and values. Returns `None` unless all present values are numbers with the same unit.
fn parse_numeric_column<'a>(cells: impl Iterator<Item = &'a str>) -> Option<(String, Vec<Option<f64>>)> {
    let mut unit: Option<&str> = None;
    let mut values = Vec::new();
    for cell in cells {
        if cell == MISSING_VALUE {
            values.push(None);
            continue;
        }

        let (number, cell_unit) = cell.split_once(' ').unwrap_or((cell, ""));
        let value = number.parse::<f64>().ok().filter(|value| value.is_finite())?;
        let column_unit = *unit.get_or_insert(cell_unit);
        if cell_unit != column_unit {
            return None;
        }
        values.push(Some(value));
    }
    Some((unit?.to_owned(), values))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(rows: &[[&str; 4]]) -> EvidenceTable {
        let mut table = EvidenceTable::new("test table", &["second", "served", "median", "by"]);
        for row in rows {
            table.push_row(row.map(String::from));
        }
        table
    }

    #[test]
    fn numeric_column_with_one_unit_becomes_a_series() {
        let chart = EvidenceChart::from_table(&table(&[["1", "98 %", "-", "n1"], ["2", "3.5 %", "40", "n2"]]));
        assert!(chart.is_timeline);

        let served = ChartSeries {
            name: "served".into(),
            unit: "%".into(),
            values: vec![Some(98.0), Some(3.5)],
        };
        let median = ChartSeries {
            name: "median".into(),
            unit: String::new(),
            values: vec![None, Some(40.0)],
        };
        assert_eq!(chart.series, [served, median]);

        assert!(!EvidenceChart::from_table(&table(&[["before", "1 %", "-", "-"]])).is_timeline);
    }

    #[test]
    fn mixed_or_empty_columns_are_skipped() {
        let chart = EvidenceChart::from_table(&table(&[["1", "98 %", "-", "n1"], ["2", "3 ms", "-", "n2"]]));
        assert_eq!(chart.series, []);
    }
}
