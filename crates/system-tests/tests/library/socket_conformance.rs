//! One suite of socket tests, which runs on `schism::net` and on `tokio::net` with the real loopback interface. The
//! real sockets show that the expectations are right.

#![allow(clippy::duplicate_mod, reason = "the suite is compiled once for each implementation")]

#[cfg(target_os = "linux")]
#[path = "socket_conformance"]
mod real {
    mod suite;

    use std::time::Duration;
    use tokio::net;

    fn run(case: impl AsyncFn() + Copy + 'static) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let bounded = async { tokio::time::timeout(Duration::from_secs(300), case()).await };
        runtime.block_on(bounded).expect("the case should finish");
    }
}

#[path = "socket_conformance"]
mod simulated {
    mod suite;

    use schism::host::Host;
    use schism::net;
    use schism_run::RunPlan;
    use schism_scenario::Scenario;
    use schism_sim::executor::host_task::ProcessFuture;
    use schism_sim::sim::simulate;
    use std::cell::Cell;
    use std::rc::Rc;
    use std::time::Duration;

    /// Runs `case` on one node. The second run adds latency to the node's link to itself, so that the two ends of a
    /// connection behave as if they were on different hosts.
    fn run(case: impl AsyncFn() + Copy + 'static) {
        let text =
            "version = 1\nname = \"one\"\ntitle = \"One node\"\nsites = [{ name = \"a\", nodes = 1, clients = 1 }]";
        let run_spec = Scenario::parse("one", text).unwrap().prefer_fast().generate(0).unwrap();
        let mut spec = RunPlan::new(&run_spec).spec;

        for latency in [Duration::ZERO, Duration::from_millis(5)] {
            spec.latency.fill(latency);
            let has_finished = Rc::new(Cell::new(false));
            let flag = has_finished.clone();
            let node = move |_: Host| -> ProcessFuture {
                let flag = flag.clone();
                Box::pin(async move {
                    case().await;
                    flag.set(true);
                })
            };

            let (output, ()) = simulate(&spec, &Rc::new(node)).unwrap();
            assert_eq!(output.panics.first(), None, "with a latency of {latency:?}");
            assert!(
                has_finished.get(),
                "the case should finish with a latency of {latency:?}"
            );
        }
    }
}
