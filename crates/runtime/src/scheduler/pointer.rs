//! Pointers: records whose keys, `catga.agenda/KIND/CLOCK/TIME/NONCE/JOB`, say when a job is due.

use bytes::Bytes;
use catga_core::StreamName;
use prost::Message;

use super::job::Queue;
use super::limiter::Limit;
use super::time::{Clock, Time};
use crate::base::hex::push_hex;

pub(crate) const PREFIX: &str = "catga.agenda/";

impl Queue {
    /// The prefix of the pointers on one clock. They sort by their time.
    pub(crate) fn prefix(&self, clock: Clock) -> String {
        format!("{PREFIX}{}/{}/", self.name, clock.name())
    }

    /// The key of a pointer. `nonce` keeps pointers of the same job and time apart.
    pub(crate) fn pointer(&self, time: Time, nonce: u64, job: &str) -> StreamName {
        let kind = self.name;
        let clock = time.clock().name();
        let ms = time.ms;
        // Each job has several pointers, and `format!` is slow.
        let mut key = String::with_capacity(64 + job.len());
        key.extend([PREFIX, kind, "/", clock, "/"]);
        push_hex(&mut key, ms, 16);
        key.push('/');
        push_hex(&mut key, nonce, 1);
        key.extend(["/", job]);
        StreamName::from_stored(key)
    }
}

/// What a scanner knows of a job without reading its record. Older builds leave it empty.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PointerValue {
    /// Empty if [`Job::command_of`](super::job::Job::command_of) must be asked.
    #[prost(string, tag = "1")]
    pub(crate) command: String,
    /// See [`Time::set_after`].
    #[prost(uint64, optional, tag = "2")]
    pub(super) set_after: Option<u64>,
    #[prost(message, optional, tag = "3")]
    pub(crate) limit: Option<Limit>,
}

impl PointerValue {
    pub(crate) fn of(time: Time, command: &str, limit: Option<Limit>) -> Bytes {
        Self { command: command.to_owned(), set_after: time.set_after, limit }
            .encode_to_vec()
            .into()
    }

    /// A value that cannot be decoded counts as empty, which at most delays the job.
    pub(crate) fn read(value: &Bytes) -> Self {
        Self::decode(value.clone()).unwrap_or_default()
    }
}

/// The nonce in the key of a pointer.
pub(crate) fn nonce_of(key: &str) -> Option<u64> {
    u64::from_str_radix(key.strip_prefix(PREFIX)?.split('/').nth(3)?, 16).ok()
}

/// The time in milliseconds and the job of a pointer; none for another key.
pub(crate) fn parse(key: &str) -> Option<(u64, &str)> {
    let mut parts = key.strip_prefix(PREFIX)?.splitn(5, '/');
    let ms = u64::from_str_radix(parts.nth(2)?, 16).ok()?;
    Some((ms, parts.nth(1)?))
}
