use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_tape::{Ends, ReadPace, Records, StoreError, Tape, TapeProperties, WriteError};

use super::api::{ApiError, code};
use super::durability::Durability;
use super::reader;
use super::settings::StreamSettings;
use super::stream::JournalStream;
use crate::connection::link::{PendingRequest, RequestError};

/// The default of `max_payload`. Larger messages would delay the heartbeats on the same connection.
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Room for the header with the expected sequence, which counts towards the limits of a message.
const HEADER_BYTES: usize = 128;

/// The smallest limit with which the log splits entries.
const LEARNED_BYTES_MIN: usize = 1024;

const WRITES_IN_FLIGHT_MAX: usize = 4;

/// A stream whose sequences are the places of the tape.
#[derive(Debug)]
pub(super) struct JetStreamTape {
    stream: Arc<JournalStream>,
    /// Without the limit of the server, which may differ on each connection.
    properties: TapeProperties,
    /// Half the size of the smallest record that the stream has rejected as too large, after its `max_msg_size` was
    /// lowered.
    learned_bytes_max: Arc<AtomicUsize>,
    pace: ReadPace,
}

impl JetStreamTape {
    pub(super) fn new(
        stream: JournalStream,
        settings: &StreamSettings,
        durability: &Durability,
    ) -> Self {
        let of_stream = usize::try_from(settings.max_msg_size).ok().filter(|max| *max > 0);
        let message_bytes_max = of_stream.unwrap_or(usize::MAX).min(MESSAGE_BYTES_MAX);
        let properties = TapeProperties {
            guarantees: durability.guarantees(),
            record_bytes_max: message_bytes_max.saturating_sub(HEADER_BYTES),
            // The server syncs each message separately. With one write in flight, the next record batches more
            // effects.
            writes_in_flight_max: if durability.syncs() { 1 } else { WRITES_IN_FLIGHT_MAX },
        };
        let learned_bytes_max = Arc::new(AtomicUsize::new(usize::MAX));
        Self { stream: Arc::new(stream), properties, learned_bytes_max, pace: ReadPace::default() }
    }

    /// Passes all records to the client. Returns the length of each with its pending answer.
    fn send(
        &self,
        first: u64,
        records: Vec<Bytes>,
    ) -> Result<Vec<(usize, PendingRequest)>, WriteError> {
        let max = self.properties().record_bytes_max;
        if let Some(length) = records.iter().map(Bytes::len).find(|length| *length > max) {
            let stream = &self.stream.name.stream;
            let reason = format!(
                "a record has {length} bytes, and the stream {stream} takes {max}: check max_payload of the servers, \
                 and max_msg_size of the stream"
            );
            return Err(WriteError::Rejected(StoreError::Unusable(reason)));
        }
        if first == 0 || first.checked_add(records.len() as u64).is_none() {
            return Err(WriteError::Taken);
        }
        let send = |(record, place): (Bytes, u64)| {
            let length = record.len();
            self.stream.publish(place, record).map(|pending| (length, pending)).map_err(|error| {
                let error = self.stream.failure("write to", &error.into());
                if place == first {
                    WriteError::Rejected(error)
                } else {
                    WriteError::Unknown(error.to_string())
                }
            })
        };
        records.into_iter().zip(first..).map(send).collect()
    }
}

/// Waits for the answers to the records from `first` on.
async fn outcome(
    stream: &JournalStream,
    first: u64,
    sent: Vec<(usize, PendingRequest)>,
    learned_bytes_max: &AtomicUsize,
) -> Result<(), WriteError> {
    let mut any_stored = false;
    let mut any_taken = false;
    let mut refusal = None;
    for ((length, pending), place) in sent.into_iter().zip(first..) {
        match stream.acknowledged(place, pending).await {
            Ok(true) => any_stored = true,
            Ok(false) => any_taken = true,
            Err(error) if error.is_full() || error.code() == Some(code::MESSAGE_TOO_LARGE) => {
                if !error.is_full() {
                    learned_bytes_max
                        .fetch_min((length / 2).max(LEARNED_BYTES_MIN), Ordering::Relaxed);
                }
                refusal = Some(stream.failure("write to", &error));
            }
            Err(error) => {
                // Only the leader of a stream subscribes to its subject.
                let is_leaderless =
                    matches!(error, ApiError::Unanswered(RequestError::NoResponders));
                let error = if is_leaderless { ApiError::NoLeader } else { error };
                return Err(WriteError::Unknown(stream.failure("write to", &error).to_string()));
            }
        }
    }
    match refusal {
        Some(error) if any_stored => Err(WriteError::Unknown(error.to_string())),
        Some(error) => Err(WriteError::Rejected(error)),
        None if any_taken => Err(WriteError::Taken),
        None => Ok(()),
    }
}

impl Tape for JetStreamTape {
    fn write(&self, first: u64, records: Vec<Bytes>) -> BoxFuture<'static, Result<(), WriteError>> {
        let stream = self.stream.clone();
        let sent = self.send(first, records);
        let learned = Arc::clone(&self.learned_bytes_max);
        Box::pin(async move { outcome(&stream, first, sent?, &learned).await })
    }

    fn read(&self, after: u64) -> Records {
        reader::read(self.stream.clone(), self.pace.clone(), after)
    }

    fn announce(&self, place: u64) {
        self.pace.announce(place);
    }

    fn ends(&self) -> BoxFuture<'_, Result<Ends, StoreError>> {
        Box::pin(async move { Ok(self.stream.info().await?.ends()) })
    }

    fn cut(&self, below: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        // A purge beyond the end would move the next sequence.
        Box::pin(async move { self.stream.purge(below.min(self.ends().await?.last)).await })
    }

    fn properties(&self) -> TapeProperties {
        let of_server = self.stream.connection.client().max_payload().saturating_sub(HEADER_BYTES);
        let learned = self.learned_bytes_max.load(Ordering::Relaxed);
        let record_bytes_max = self.properties.record_bytes_max.min(of_server).min(learned);
        TapeProperties { record_bytes_max, ..self.properties }
    }
}
