//! Services that store their data in their host's data directory, using `std::fs` and unmodified databases.

mod database_power_loss;
mod disk_faults;
#[path = "../../../failing/mod.rs"]
mod failing;
mod line_protocol;
mod logs;
mod restarts;
mod votes;

#[test]
fn unsynced_and_torn_data_is_detected() {
    for test in [
        "logs::acknowledged_before_it_is_synced",
        "logs::torn_record_is_served",
        "votes::votes_twice",
    ] {
        let report = failing::failure(test);
        assert!(report.contains("linearizability"), "{report}");
    }
}
