//! Tests of unusual uses of a host's sockets.

use schism_run::RunPlan;
use schism_scenario::load;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcHandler;
use schism_sim::sim::simulate;
use schism_trace::HostId;
use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::mpsc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Runs `task` on n1, and returns its result.
fn run_on_node<T: 'static>(task: impl AsyncFn(&Host) -> T + Copy + 'static) -> T {
    let (sender, receiver) = mpsc::channel();
    let process = move |host: Host| -> ProcessFuture {
        let sender = sender.clone();
        Box::pin(async move {
            if host.id() == HostId(1) {
                sender.send(task(&host).await).unwrap();
            }
            std::future::pending().await
        })
    };

    let spec = load("split-brain").unwrap().prefer_fast().generate(0).unwrap();
    let (output, ()) = simulate(&RunPlan::new(&spec).spec, &Rc::new(process)).unwrap();
    assert!(output.panics.is_empty(), "{:?}", output.panics);

    receiver.try_recv().expect("the task should finish")
}

#[test]
fn second_server_is_refused_and_does_not_stop_the_first() {
    let (first, second) = run_on_node(async |host| {
        let handler: RpcHandler = Rc::new(|_| Box::pin(async { None }));
        let first = host.timeout(Duration::from_secs(1), host.serve(handler.clone()));
        tokio::join!(first, host.serve(handler))
    });

    assert!(first.is_none(), "{first:?}");
    assert_eq!(second.unwrap_err().kind(), ErrorKind::AddrInUse);
}

#[test]
fn stream_without_a_receive_buffer_still_delivers() {
    let received = run_on_node(async |host| {
        let listener = host.listen(80).unwrap();
        let mut client = host.connect("n1", 80).await.unwrap();
        let mut server = listener.accept().await;
        server.configure(|options| options.receive_buffer_bytes = 0);

        client.write_u32(7).await.unwrap();
        server.read_u32().await.unwrap()
    });

    assert_eq!(received, 7);
}
