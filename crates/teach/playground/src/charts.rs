//! The sources of the charts that both the page and the standalone reports of lessons draw.

/// The module `#report/evidence_charts.mjs`.
pub const EVIDENCE_MODULE: &str = include_str!("../page/report/evidence_charts.mjs");
/// The module `#report/request_chart.mjs`.
pub const REQUEST_MODULE: &str = include_str!("../page/report/request_chart.mjs");
/// The style sheet of both modules.
pub const CSS: &str = include_str!("../page/report/charts.css");
