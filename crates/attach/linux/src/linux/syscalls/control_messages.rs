//! The control messages that a program receives with its data. See cmsg(3).

use super::Ptr;
use crate::linux::descriptor::OpenFile;
use crate::linux::interfaces;
use crate::linux::thread::Thread;
use crate::linux::unix::SenderIds;
use nix::errno::Errno;
use nix::libc::{self, SOL_SOCKET};
use std::net::Ipv4Addr;

/// The size of `struct cmsghdr`.
pub(super) const CONTROL_HEADER_BYTES: u64 = 16;
/// The alignment of control messages, in bytes.
const CONTROL_ALIGNMENT: u64 = 8;

/// The memory of a program that holds the control data of a message.
#[derive(Clone, Copy, Default)]
pub(super) struct ControlBuffer {
    pub address: Ptr,
    pub length: u64,
}

impl ControlBuffer {
    /// Returns the part of the buffer that follows its first `bytes`.
    pub(super) fn after(self, bytes: u64) -> ControlBuffer {
        ControlBuffer {
            address: self.address + bytes,
            length: self.length - bytes,
        }
    }
}

/// The control data that a program has received.
#[derive(Default)]
pub(super) struct ControlData {
    pub length: u64,
    pub is_truncated: bool,
}

impl Thread {
    /// Appends as much of a control message as fits to the `written` part of the program's buffer.
    fn append_control_message(
        &self,
        control: ControlBuffer,
        written: &mut ControlData,
        (level, message_type): (i32, i32),
        data: &[u8],
    ) -> Result<(), Errno> {
        let room = control.after(written.length);
        let message_bytes = CONTROL_HEADER_BYTES + data.len() as u64;
        written.is_truncated |= room.length < message_bytes;
        if room.length < CONTROL_HEADER_BYTES {
            return Ok(());
        }

        let copied_bytes = message_bytes.min(room.length);
        let mut message = copied_bytes.to_ne_bytes().to_vec();
        message.extend(level.to_ne_bytes());
        message.extend(message_type.to_ne_bytes());
        message.extend(data);
        self.tracee
            .write_slice(room.address, &message[..copied_bytes as usize])?;

        written.length += message_bytes.next_multiple_of(CONTROL_ALIGNMENT).min(room.length);
        Ok(())
    }

    pub(super) fn copy_credentials(&self, sender: SenderIds, control: ControlBuffer) -> Result<ControlData, Errno> {
        let ucred = [sender.process, sender.user, sender.group]
            .map(u32::to_ne_bytes)
            .concat();
        let mut written = ControlData::default();
        self.append_control_message(control, &mut written, (SOL_SOCKET, libc::SCM_CREDENTIALS), &ucred)?;
        Ok(written)
    }

    /// Copies the control messages that tell where a datagram from `sender` has arrived, if `file` asks for any.
    pub(super) fn copy_packet_info(
        &self,
        file: &OpenFile,
        sender: Ipv4Addr,
        control: ControlBuffer,
    ) -> Result<ControlData, Errno> {
        let (index, address) = interfaces::receiving_interface(self.machine.host.id(), sender);
        let mut written = ControlData::default();

        if file.is_enabled((libc::SOL_IPV6, libc::IPV6_RECVPKTINFO)) {
            // A `struct in6_pktinfo`.
            let info = [&address.to_ipv6_mapped().octets()[..], &index.to_ne_bytes()].concat();
            self.append_control_message(control, &mut written, (libc::SOL_IPV6, libc::IPV6_PKTINFO), &info)?;
        }
        if file.is_enabled((libc::SOL_IP, libc::IP_PKTINFO)) {
            // A `struct in_pktinfo`, with the local and the destination address.
            let info = [index.to_ne_bytes(), address.octets(), address.octets()].concat();
            self.append_control_message(control, &mut written, (libc::SOL_IP, libc::IP_PKTINFO), &info)?;
        }
        Ok(written)
    }
}
