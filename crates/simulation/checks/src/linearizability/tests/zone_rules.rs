//! One history for each rule of the zone algorithm. Without the rule, the algorithm gives the wrong verdict.

use super::*;
use RegisterCall::{Delete, Get, Put};

/// A call with the times of its invocation and completion.
type TimedCall = (RegisterCall, u64, u64);

const LINEARIZABLE: &[(&str, &[TimedCall])] = &[
    (
        "an observed cas proves the write that it replaced",
        &[
            (Put(1), 0, NO_RESPONSE),
            (cas(1, 2), 0, NO_RESPONSE),
            (Get(Some(2)), 1, 2),
        ],
    ),
    (
        "a backward zone may start inside a forward zone",
        &[(Put(1), 0, 1), (Put(2), 2, 5), (Get(Some(1)), 3, 4)],
    ),
];

const NOT_LINEARIZABLE: &[(&str, &[TimedCall])] = &[
    (
        "a value is replaced only once",
        &[(Put(1), 0, 1), (cas(1, 2), 2, 3), (cas(1, 3), 2, 3)],
    ),
    (
        "a cas follows the write that it replaced",
        &[(cas(1, 2), 0, 1), (Put(1), 2, 3)],
    ),
    ("a read follows its write", &[(Get(Some(1)), 0, 1), (Put(1), 2, 3)]),
    ("a chain has no cycle", &[(cas(1, 2), 0, 1), (cas(2, 1), 0, 1)]),
    (
        "forward zones are disjoint",
        &[
            (Put(1), 0, 1),
            (Put(2), 2, 3),
            (Get(Some(1)), 4, 5),
            (Get(Some(2)), 4, 5),
        ],
    ),
    (
        "no backward zone is inside a forward zone",
        &[(Put(1), 0, 1), (Put(2), 2, 3), (Get(Some(1)), 4, 5)],
    ),
    (
        "no delete is inside a forward zone",
        &[(Put(1), 0, 1), (Delete, 2, 3), (Get(Some(1)), 4, 5)],
    ),
    (
        "a read of absence that starts inside a forward zone follows it",
        &[(Put(1), 0, 1), (Delete, 0, 3), (Get(None), 2, 7), (Get(Some(1)), 4, 5)],
    ),
    (
        "absence after a forward zone needs a later delete",
        &[(Delete, 0, 1), (Put(1), 2, 3), (Get(Some(1)), 4, 5), (Get(None), 6, 7)],
    ),
    (
        "a delete follows all earlier chains, not only the last to end",
        &[(Put(1), 0, 5), (Delete, 1, 2), (Put(2), 3, 4), (Get(None), 6, 7)],
    ),
    (
        "a delete takes effect before it completes",
        &[(Delete, 0, 1), (Put(1), 2, 3), (Get(None), 4, 5)],
    ),
    (
        "a delete takes effect after it is invoked",
        &[(Put(1), 0, 1), (Get(None), 2, 3), (Delete, 4, 5)],
    ),
    (
        "each period of absence needs its own delete",
        &[
            (Delete, 0, 7),
            (Put(1), 0, 1),
            (Get(None), 2, 3),
            (Put(2), 4, 5),
            (Get(None), 6, 7),
        ],
    ),
];

#[test]
fn each_rule_of_the_zone_algorithm_decides_a_history() {
    for (cases, expected) in [(LINEARIZABLE, true), (NOT_LINEARIZABLE, false)] {
        for (rule, calls) in cases {
            let rows = (0..)
                .zip(*calls)
                .map(|(id, &(call, start, end))| row(id, id, call, start, end));
            let columns: ColumnarHistory = rows.collect();

            let report = check_columns(&columns, CheckOptions::default());
            assert_eq!(report.keys[0].algorithm, CheckAlgorithm::Zones, "{rule}");
            assert_eq!(report.is_linearizable(), Some(expected), "{rule}");
            assert_eq!(brute_force(&columns), expected, "{rule}");
            assert_eq!(verify::verify_report(&columns, &report), Ok(()), "{rule}");
        }
    }
}
