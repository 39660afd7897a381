//! Implements `Node::append`, which records events in one stream without running a handler. A program uses it, for
//! example, to import the history of another system.
//!
//! An append can require that the stream is at a given version, and that given leases are still held. With an
//! idempotency key it can be retried like a command. The events must be in an order that their aggregate can fold.

use std::time::Duration;

use catga_vocabulary::{
    Condition, Context, Fault, FaultCode, IMPORTED_TAG, IndexCheck, NewEvent, Offset, Outcome,
    Shape, StreamName, StreamPlace, Tag, Timestamp, payload_hash,
};

use super::Commands;
use super::admission::call_context::{blank_key, has_blank_key};
use super::admission::{AdmittedCommand, CommandLookup, PayloadHashes};
use super::commit::Writes;
use super::faults::{in_doubt, too_late};
use super::leases::held_condition;
use super::streams::boundaries::has_begun;
use super::streams::not_ended;
use crate::base::context::{NodeContext, last_event};

/// Stands in for the command name, which a direct append lacks. For example, it scopes the append's idempotency key.
const COMMAND_NAME: &str = "catga.append";

/// How far in the future the original time of an imported event may be. The clocks of two machines usually differ by
/// less.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(600);

/// A request to append events to one stream.
#[derive(Debug, Default)]
pub(crate) struct DirectAppend {
    events: Vec<NewEvent>,
    /// Where in a stream the first of the `events` may stand: for example, only at the start, if it creates the
    /// aggregate. `None` while there are no events.
    first_place: Option<StreamPlace>,
    /// Some if the aggregate has indexes.
    pub(crate) index_check: Option<IndexCheck>,
    /// The version that the stream must have before the append. Zero requires a new stream, and `None` accepts any.
    pub(crate) expected: Option<u64>,
    /// The original time, if the events are imported.
    pub(crate) at: Option<Timestamp>,
    /// The leases that must still be held when the events commit, each as its name and its fencing token.
    pub(crate) leases: Vec<(String, u64)>,
}

impl DirectAppend {
    /// Adds an event. `place` says where in a stream the aggregate accepts it, and is `None` if it never does.
    ///
    /// # Errors
    /// When the event belongs to another stream than the earlier events, or the aggregate could not fold it after them.
    pub(crate) fn push(
        &mut self,
        event: NewEvent,
        place: Option<StreamPlace>,
    ) -> Result<(), Fault> {
        let place = place.ok_or_else(|| Fault::not_folded(&event.stream, &event.name))?;
        match self.events.first() {
            None => self.first_place = Some(place),
            Some(first) if first.stream != event.stream => {
                return Err(Fault::invalid(format!(
                    "`append` has events of the streams {} and {}; only a command records several streams at once",
                    first.stream, event.stream
                )));
            }
            Some(_) if place == StreamPlace::First => {
                return Err(Fault::stream_exists(&event.stream, &event.name));
            }
            Some(_) => {}
        }
        self.events.push(event);
        Ok(())
    }

    /// Appends the events, unless an earlier attempt has recorded them. Returns the offset of the effect, and the
    /// version of the stream after that effect.
    pub(crate) async fn run(
        mut self,
        commands: &Commands,
        context: &Context,
    ) -> Result<(Offset, u64), Fault> {
        if let Some(at) = self.at {
            for event in &mut self.events {
                mark_imported(&commands.node, event, at)?;
            }
        }
        let first = self.events.first().ok_or_else(|| Fault::invalid("`append` has no events"))?;
        if has_blank_key(context) {
            return Err(blank_key("append"));
        }
        let stream = first.stream.clone();

        let node = &commands.node;
        let payload = self.identifying_bytes();
        let exact = payload_hash(&payload);
        let hashes = PayloadHashes::new(exact, 0, exact);
        let mut call =
            commands.admission.admit_call(COMMAND_NAME, &payload, hashes, context).await?;
        call.at = self.at.unwrap_or(call.at);

        if self.contradicts_expected_version() {
            // `commit` would refuse this append locally, without asking the leader. But it may be the retry of a
            // recorded append that this node has not applied yet. So catch up before looking for an earlier attempt.
            node.confirmed_head(node.limits.deadline).await?;
        }
        // Read the leases first, but return their error only if the lookup finds no earlier attempt: a retry must
        // succeed even if its lease was lost after the first attempt. The order matters. Once this node has seen the
        // loss of a lease, it has also applied every append under that lease, so the lookup cannot miss the first
        // attempt.
        let lease_conditions = self.lease_conditions(node).await;
        let rehash = |_shapes: &[Shape]| Vec::new();
        let lookup = commands.admission.look_up(&call, &rehash).await.map_err(reword_mismatch)?;
        let offset = match lookup {
            CommandLookup::Recorded(offset, _) => offset,
            CommandLookup::Run(_in_flight) => {
                self.commit(commands, &mut call, context, lease_conditions?).await?
            }
        };

        let read_version = async {
            let applied = node.deadlines.by(call.until, node.journal.applied().reach(offset)).await;
            if applied != Ok(true) {
                return Err(in_doubt(
                    "the events are recorded, but this node has not applied them in time",
                ));
            }
            let page = node.journal.stream_page_before(&stream, offset.next(), 1).await?;
            let forgotten =
                || Fault::new(FaultCode::Forgotten, "the events were recorded, and are forgotten");
            page.events.first().map(|event| event.meta.version).ok_or_else(forgotten)
        };
        // The events are recorded by now, so a fault must not say that the append was not executed.
        let version = read_version.await.map_err(|fault| fault.with_outcome(Outcome::Unknown))?;
        Ok((offset, version))
    }

    /// The conditions that make the effect fail if a required lease is lost. Fails if a lease is already lost.
    async fn lease_conditions(&self, node: &NodeContext) -> Result<Vec<Condition>, Fault> {
        let mut conditions = Vec::new();
        for (name, token) in &self.leases {
            conditions.push(held_condition(node, name, *token).await?);
        }
        Ok(conditions)
    }

    /// True if the aggregate could not fold the first event at the expected version: the event creates the aggregate
    /// but an existing stream is expected, or the other way round.
    fn contradicts_expected_version(&self) -> bool {
        matches!(
            (self.first_place, self.expected),
            (Some(StreamPlace::First), Some(1..)) | (Some(StreamPlace::Later), Some(0))
        )
    }

    /// The bytes that identify this append, and which a retry must repeat. They omit the expected version and the
    /// tokens of leases, since the caller may have read new values before it retries.
    fn identifying_bytes(&self) -> Vec<u8> {
        let mut payload = Vec::new();
        for event in &self.events {
            let tags = event.tags.iter().map(|tag| tag.as_str().as_bytes());
            let parts = [event.stream.as_str().as_bytes(), event.name.as_bytes(), &event.payload];
            for part in parts.into_iter().chain(tags) {
                payload.extend((part.len() as u64).to_le_bytes());
                payload.extend(part);
            }
        }
        if let Some(at) = self.at {
            payload.extend(at.as_millis().to_le_bytes());
        }
        payload
    }

    /// Commits the events if the stream accepts them and `conditions` hold. Returns the offset of the effect.
    async fn commit(
        &self,
        commands: &Commands,
        call: &mut AdmittedCommand<'_>,
        context: &Context,
        mut conditions: Vec<Condition>,
    ) -> Result<Offset, Fault> {
        let node = &commands.node;
        let stream = &self.events[0].stream;
        node.check_jobs()?;
        for event in &self.events {
            commands.gate.admit_published(event).await?;
        }

        if self.contradicts_expected_version() {
            return Err(self.explain_refusal(commands, stream).await);
        }
        let required_version = match (self.first_place, self.expected) {
            (Some(StreamPlace::First), _) => Some(0),
            (Some(StreamPlace::Later), None) => {
                // Check now that the stream exists. The effect needs no condition for that, since a stream never ceases
                // to exist.
                let read = node.deadlines.by(call.until, has_begun(&*node.journal, stream));
                let stream_exists = read.await.map_err(|_| too_late())??;
                if !stream_exists {
                    return Err(Fault::stream_absent(stream));
                }
                None
            }
            (_, expected) => expected,
        };
        if let Some(check) = self.index_check {
            commands.check_indexes(&self.events, check, context, call.at).await?;
        }
        conditions.push(not_ended(stream));
        match required_version {
            Some(0) => conditions.push(Condition::StreamAbsent { stream: stream.clone() }),
            Some(version) => {
                conditions.push(Condition::StreamAt { stream: stream.clone(), version });
            }
            None => {}
        }

        let writes = Writes { events: self.events.clone(), records: Vec::new(), conditions };
        match commands.append_to_stream(call, writes, context).await {
            Err(fault) if fault.code() == FaultCode::Contention => {
                Err(self.explain_refusal(commands, stream).await.with_outcome(fault.outcome()))
            }
            appended => appended,
        }
    }

    /// Finds out why the stream does not accept the events, and returns the fault for the caller. A conflict does not
    /// say which condition has failed, so this reads the leases and the stream again.
    async fn explain_refusal(&self, commands: &Commands, stream: &StreamName) -> Fault {
        let node = &commands.node;
        let current_version = async {
            node.confirmed_head(node.limits.deadline).await?;
            self.lease_conditions(node).await?;
            commands.streams.check_not_ended(stream).await?;
            let last = last_event(&*node.journal, stream).await?;
            Ok(last.map_or(0, |event| event.meta.version))
        };

        match (current_version.await, self.expected) {
            (Err(fault), _) => fault,
            // The stream is absent, as the caller expected. The only reason left is that the first event needs an
            // existing stream.
            (Ok(0), Some(0)) => Fault::stream_absent(stream),
            // No version was expected. The only reason left is that the first event creates the aggregate, and the
            // stream already exists.
            (Ok(_), None) => Fault::stream_exists(stream, &self.events[0].name),
            // The version is as expected, but the first event would create the aggregate a second time.
            (Ok(version), Some(expected))
                if version == expected && self.first_place == Some(StreamPlace::First) =>
            {
                Fault::stream_exists(stream, &self.events[0].name)
            }
            (Ok(version), Some(expected)) => Fault::new(
                FaultCode::WrongVersion,
                format!(
                    "stream {stream} was not at the expected version {expected}, and is at {version} now; read it \
                     and decide again"
                ),
            ),
        }
    }
}

/// Tags `event` as imported. `at` is the time at which the event originally happened.
///
/// # Errors
/// When `at` is in the future. Such an event is refused, because a read with `At::Time` would stop at it and miss the
/// rest of its stream.
pub(crate) fn mark_imported(
    node: &NodeContext,
    event: &mut NewEvent,
    at: Timestamp,
) -> Result<(), Fault> {
    let now = Timestamp::from_millis(node.host.wall_ms());
    if at > now + CLOCK_TOLERANCE {
        return Err(Fault::invalid(format!("the original time {at} is in the future")));
    }
    event.tags.push(Tag::from_stored(IMPORTED_TAG));
    Ok(())
}

/// Rewords a `PayloadMismatch`, so that it does not give the usual advice to use a new key.
///
/// The mismatch may only mean that another release has encoded the same events in different bytes. A new key would then
/// record those events twice.
fn reword_mismatch(fault: Fault) -> Fault {
    if fault.code() != FaultCode::PayloadMismatch {
        return fault;
    }
    let message = "the key has recorded other events, or the same ones as another release encodes them; read the \
                   stream before you append them under a new key";
    Fault::new(FaultCode::PayloadMismatch, message).with_outcome(fault.outcome())
}
