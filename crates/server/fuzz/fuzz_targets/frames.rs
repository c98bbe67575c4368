//! Decodes any bytes as the frames of a peer, and their payloads as Raft's messages. Nothing may panic, and the result must not
//! depend on how TCP splits the bytes.

#![no_main]

use bytes::BytesMut;
use schism_kv::raft::node_id::NodeId;
use schism_kv::raft::transport::Chunk;
use schism_raft_network::transport::{Request, Response};
use schism_server::peers::frame::{Frame, FrameCodec};
use tokio_util::codec::Decoder;

openraft::declare_raft_types!(
    Config: D = schism_kv::kv::Command, NodeId = NodeId, AsyncRuntime = openraft_rt_tokio::TokioRuntime
);

/// Returns the frames up to the first error, and whether there was one.
fn decode(bytes: &[u8], segment_bytes: usize) -> (Vec<Frame>, bool) {
    let mut codec = FrameCodec::default();
    let mut buffer = BytesMut::new();
    let mut frames = Vec::new();

    for segment in bytes.chunks(segment_bytes) {
        buffer.extend_from_slice(segment);
        while let Some(result) = codec.decode(&mut buffer).transpose() {
            match result {
                Ok(frame) => frames.push(frame),
                Err(_) => return (frames, true),
            }
        }
    }
    (frames, false)
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let whole = decode(bytes, usize::MAX);
    assert_eq!(decode(bytes, 7), whole);

    for frame in whole.0 {
        if let Frame::Message { payload, .. } = frame {
            let _ = postcard::from_bytes::<Request<Config, Chunk>>(&payload);
            let _ = postcard::from_bytes::<Response<Config>>(&payload);
        }
    }
});
