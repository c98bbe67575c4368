//! Generates the clients and servers of the two gRPC services. The messages are in `src/messages.rs`.

use tonic_build::manual::{Builder, Method, Service};

/// Defines a method with its request and response types.
fn method(name: &str, route: &str, input: &str, output: &str) -> Method {
    Method::builder()
        .name(name)
        .route_name(route)
        .input_type(format!("crate::messages::{input}"))
        .output_type(format!("crate::messages::{output}"))
        .codec_path("tonic_prost::ProstCodec")
        .build()
}

fn main() {
    let locks = Service::builder()
        .name("Locks")
        .package("lock")
        .comment("The client API, which every node serves.")
        .method(method("acquire", "Acquire", "Request", "LockStatus"))
        .method(method("release", "Release", "Request", "LockStatus"))
        .method(method("inspect", "Inspect", "Request", "LockStatus"))
        .build();

    let acceptors = Service::builder()
        .name("Acceptors")
        .package("lock")
        .comment("The Paxos RPCs between nodes.")
        .method(method("prepare", "Prepare", "Prepare", "Promise"))
        .method(method("accept", "Accept", "Accept", "Accepted"))
        .build();

    Builder::new().compile(&[locks, acceptors]);
}
