use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::InstanceId;

/// The most messages whose parts are in transit.
pub(crate) const MESSAGES_MAX: usize = 256;

/// The most bytes of these messages.
const BYTES_MAX: usize = 256 << 20;

/// How long a message waits for the request that continues it.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// The requests and responses that exceed the courier's limit, while their parts are in transit.
#[derive(Debug, Default)]
pub(crate) struct SplitMessages {
    /// The parts so far, by sender and id, with the time of the last.
    requests: BTreeMap<(InstanceId, u64), (Vec<u8>, Duration)>,
    /// The parts that were not fetched yet.
    responses: BTreeMap<(InstanceId, u64), (Bytes, Duration)>,
    last_id: u64,
}

impl SplitMessages {
    pub(crate) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(crate) fn len(&self) -> usize {
        self.requests.len() + self.responses.len()
    }

    /// Removes and returns the first `offset` bytes of a request, received in its earlier parts.
    pub(crate) fn take_request(
        &mut self,
        key: (InstanceId, u64),
        offset: u64,
    ) -> Result<Vec<u8>, String> {
        let start = self.requests.remove(&key).map(|(start, _)| start).unwrap_or_default();
        if start.len() as u64 != offset {
            return Err("the earlier parts of the request have expired".to_owned());
        }
        Ok(start)
    }

    pub(crate) fn keep_request(
        &mut self,
        key: (InstanceId, u64),
        start: Vec<u8>,
        now: Duration,
    ) -> Result<(), String> {
        self.check_room(start.len())?;
        self.requests.insert(key, (start, now));
        Ok(())
    }

    pub(crate) fn take_response(&mut self, key: (InstanceId, u64)) -> Option<Bytes> {
        self.responses.remove(&key).map(|(rest, _)| rest)
    }

    /// Returns the id under which `caller` fetches `rest`.
    pub(crate) fn keep_response(
        &mut self,
        caller: InstanceId,
        rest: Bytes,
        now: Duration,
    ) -> Result<u64, String> {
        self.check_room(rest.len())?;
        let id = self.next_id();
        self.responses.insert((caller, id), (rest, now));
        Ok(id)
    }

    pub(crate) fn expire(&mut self, now: Duration) {
        self.requests.retain(|_, (_, at)| now.saturating_sub(*at) < IDLE_MAX);
        self.responses.retain(|_, (_, at)| now.saturating_sub(*at) < IDLE_MAX);
    }

    fn check_room(&self, more: usize) -> Result<(), String> {
        let requests = self.requests.values().map(|(start, _)| start.len());
        let bytes: usize =
            requests.chain(self.responses.values().map(|(rest, _)| rest.len())).sum();
        if self.len() >= MESSAGES_MAX || bytes + more > BYTES_MAX {
            return Err("too many large messages are in transit".to_owned());
        }
        Ok(())
    }
}
