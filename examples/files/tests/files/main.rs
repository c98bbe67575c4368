//! Services that keep their data in their host's folder, with `std::fs` and with databases as they are.

mod databases;
#[path = "../../../failing/mod.rs"]
mod failing;
mod faults;
mod lines;
mod logs;
mod threads;
mod votes;

#[test]
fn what_was_acknowledged_and_not_on_the_disk_is_lost() {
    for test in ["logs::acknowledged_before_it_is_synced", "votes::votes_twice"] {
        let report = failing::failure(test);
        assert!(report.contains("linearizability"), "{report}");
    }
}
