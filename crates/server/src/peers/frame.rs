//! The frames of a connection between nodes. Each is a length of four bytes in big-endian order, and a [`Frame`] in postcard's
//! encoding.

use crate::data_dir::Identity;
use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use std::io;
use tokio_util::codec::{Decoder, Encoder, LengthDelimitedCodec};

/// The version of the frames and of the messages of the stores.
pub(super) const PROTOCOL_VERSION: u32 = 1;
/// The largest frame from a peer that has not said who it is.
const MAX_HELLO_BYTES: usize = 1 << 10;
/// The largest frame. Raft's messages stay below 2 MiB, but dual-primary sends its whole state in one.
pub(crate) const MAX_FRAME_BYTES: usize = 16 << 20;

/// A frame. Each side starts with [`Frame::Hello`], and closes the connection if the other is not the node that it expects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Frame {
    /// Says who the sender is.
    Hello {
        /// The version of the protocol.
        version: u32,
        /// The sender.
        identity: Identity,
    },
    /// A request from the side that has opened the connection, or the response from the other.
    Message {
        /// The number of the request within the connection.
        call: u64,
        /// The message of the store.
        payload: Bytes,
    },
}

/// Encodes and decodes frames. After an error, the connection must be closed.
pub struct FrameCodec {
    incoming: LengthDelimitedCodec,
    outgoing: LengthDelimitedCodec,
}

impl Default for FrameCodec {
    fn default() -> FrameCodec {
        let codec = |max_bytes| LengthDelimitedCodec::builder().max_frame_length(max_bytes).new_codec();
        FrameCodec {
            incoming: codec(MAX_HELLO_BYTES),
            outgoing: codec(MAX_FRAME_BYTES),
        }
    }
}

impl Decoder for FrameCodec {
    type Item = Frame;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<Frame>> {
        let Some(bytes) = self.incoming.decode(buffer)? else {
            return Ok(None);
        };
        let Ok(frame) = postcard::from_bytes_exact(&bytes) else {
            return Err(invalid_data("a frame is malformed"));
        };

        if matches!(frame, Frame::Hello { .. }) {
            self.incoming.set_max_frame_length(MAX_FRAME_BYTES);
        }
        Ok(Some(frame))
    }
}

impl Encoder<Frame> for FrameCodec {
    type Error = io::Error;

    fn encode(&mut self, frame: Frame, buffer: &mut BytesMut) -> io::Result<()> {
        let bytes = postcard::to_vec(&frame).map_err(io::Error::other)?;
        self.outgoing.encode(Bytes::from(bytes), buffer)
    }
}

pub(super) fn invalid_data(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::System;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use schism_kv::host::NodeNumber;

    fn hello() -> Frame {
        let identity = Identity {
            system: System::Raft,
            cluster: "test".to_owned(),
            node: NodeNumber(1),
        };
        Frame::Hello {
            version: PROTOCOL_VERSION,
            identity,
        }
    }

    fn encode(frames: &[Frame]) -> BytesMut {
        let mut bytes = BytesMut::new();
        for frame in frames {
            FrameCodec::default().encode(frame.clone(), &mut bytes).unwrap();
        }
        bytes
    }

    /// Decodes `bytes`, which arrive in segments of `segment_bytes`.
    fn decode(bytes: &[u8], segment_bytes: usize) -> io::Result<Vec<Frame>> {
        let mut codec = FrameCodec::default();
        let mut buffer = BytesMut::new();
        let mut frames = Vec::new();
        for segment in bytes.chunks(segment_bytes) {
            buffer.extend_from_slice(segment);
            while let Some(frame) = codec.decode(&mut buffer)? {
                frames.push(frame);
            }
        }
        Ok(frames)
    }

    proptest! {
        #[test]
        fn frames_survive_any_segmentation(
            messages in vec((any::<u64>(), vec(any::<u8>(), 0..2000)), 0..5),
            segment_bytes in 1..3000usize,
        ) {
            let mut frames = vec![hello()];
            frames.extend(messages.into_iter().map(|(call, payload)| Frame::Message { call, payload: payload.into() }));

            prop_assert_eq!(decode(&encode(&frames), segment_bytes).unwrap(), frames);
        }
    }

    #[test]
    fn length_is_limited_before_the_frame_arrives() {
        let announce = |length: usize| (length as u32).to_be_bytes();
        let after_hello = |length| [&encode(&[hello()])[..], &announce(length)].concat();

        assert!(decode(&announce(MAX_HELLO_BYTES), 4).is_ok());
        assert!(decode(&announce(MAX_HELLO_BYTES + 1), 4).is_err());
        assert!(decode(&after_hello(MAX_FRAME_BYTES), 4).is_ok());
        assert!(decode(&after_hello(MAX_FRAME_BYTES + 1), 4).is_err());
    }
}
