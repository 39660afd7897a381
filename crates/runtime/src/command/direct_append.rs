//! Appends events that no handler has decided to one stream, at an expected version and under a key.

use std::time::Duration;

use catga_core::{
    Condition, Context, Fault, FaultCode, IMPORTED_TAG, NewEvent, Offset, Outcome, StreamName,
    StreamPlace, Tag, Timestamp, payload_hash,
};

use super::Commands;
use super::admission::call_context::check_tenant;
use super::admission::{AdmittedCommand, CommandLookup, PayloadHashes, PayloadShape};
use super::commit::Writes;
use super::faults::{in_doubt, too_late};
use super::leases::held_with;
use super::streams::boundaries::has_begun;
use super::streams::not_ended;
use crate::base::context::{Feature, NodeContext, last_event};

/// The scope of the keys, in the place of a command's name.
const NAME: &str = "catga.append";

/// More than the clocks of two machines usually differ.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(600);

/// The events for one stream.
#[derive(Debug, Default)]
pub(crate) struct DirectAppend {
    events: Vec<NewEvent>,
    /// Where the first event may stand in its stream.
    place: Option<StreamPlace>,
    pub(crate) expected: Option<u64>,
    /// The original time, if the events are imported.
    pub(crate) at: Option<Timestamp>,
    /// The names of the required leases, with their tokens.
    pub(crate) leases: Vec<(String, u64)>,
}

impl DirectAppend {
    /// Adds an event, unless its aggregate could not fold it there.
    pub(crate) fn push(
        &mut self,
        event: NewEvent,
        place: Option<StreamPlace>,
    ) -> Result<(), Fault> {
        let place = place.ok_or_else(|| Fault::not_folded(&event.stream, &event.name))?;
        match self.events.first() {
            None => self.place = Some(place),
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

    /// Returns the offset of the effect, and the version of the stream after it.
    pub(crate) async fn run(
        mut self,
        commands: &Commands,
        context: &Context,
    ) -> Result<(Offset, u64), Fault> {
        if let Some(at) = self.at {
            self.events.iter_mut().try_for_each(|it| mark_imported(&commands.node, it, at))?;
        }
        let first = self.events.first().ok_or_else(|| Fault::invalid("`append` has no events"))?;
        if context.key.as_deref().is_some_and(|key| key.trim().is_empty()) {
            return Err(Fault::invalid("the key of `append` is blank; give each append its own"));
        }
        let stream = first.stream.clone();
        let node = &commands.node;
        let payload = self.payload();
        let exact = payload_hash(&payload);
        let hashes = PayloadHashes { exact, digest: exact.max(1) };
        let mut call = commands.admission.admit_call(NAME, &payload, hashes, context).await?;
        call.at = self.at.unwrap_or(call.at);
        if self.cannot_count() {
            // It is refused without the leader, unless it is a retry that this node has not applied yet.
            node.confirmed_head(node.limits.deadline).await?;
        }
        // Before the lookup: a node that knows of the loss of a lease has applied all that was appended under it.
        let held = self.held_leases(node).await;
        let inspect = PayloadShape::default;
        let offset = match commands.admission.look_up(&call, &inspect).await.map_err(advise)? {
            CommandLookup::Recorded(offset, _) => offset,
            CommandLookup::Run(_in_flight) => {
                self.commit(commands, &mut call, context, held?).await?
            }
        };
        let recorded = async {
            if node.deadlines.by(call.until, node.journal.applied().reach(offset)).await != Ok(true)
            {
                return Err(in_doubt(
                    "the events are recorded, but this node has not applied them in time",
                ));
            }
            let page = node.journal.stream_page_before(&stream, offset.next(), 1).await?;
            let forgotten =
                || Fault::new(FaultCode::Forgotten, "the events were recorded, and are forgotten");
            page.events.first().map(|event| event.meta.version).ok_or_else(forgotten)
        };
        let version = recorded.await.map_err(|fault| fault.with_outcome(Outcome::Unknown))?;
        if context.tenant.is_some() && context.key.is_some() {
            check_tenant(node, NAME, context, node.outcome(offset).await?.tenant.as_deref())?;
        }
        Ok((offset, version))
    }

    /// The conditions that the required leases have their tokens.
    async fn held_leases(&self, node: &NodeContext) -> Result<Vec<Condition>, Fault> {
        let mut conditions = Vec::new();
        for (name, token) in &self.leases {
            conditions.push(held_with(node, name, *token).await?);
        }
        Ok(conditions)
    }

    /// True if the first event cannot follow the expected version.
    fn cannot_count(&self) -> bool {
        matches!(
            (self.place, self.expected),
            (Some(StreamPlace::First), Some(1..)) | (Some(StreamPlace::Later), Some(0))
        )
    }

    /// What a retry must repeat. It lacks the expected version and the tokens, which the caller may have read again.
    fn payload(&self) -> Vec<u8> {
        let mut payload = Vec::new();
        for event in &self.events {
            let tags = event.tags.iter().map(|tag| tag.as_str().as_bytes());
            let parts = [event.stream.as_str().as_bytes(), event.name.as_bytes(), &event.payload];
            for part in parts.into_iter().chain(tags) {
                payload.extend((part.len() as u64).to_le_bytes());
                payload.extend(part);
            }
        }
        payload.extend(self.at.iter().flat_map(|at| at.as_millis().to_le_bytes()));
        payload
    }

    async fn commit(
        &self,
        commands: &Commands,
        call: &mut AdmittedCommand<'_>,
        context: &Context,
        mut conditions: Vec<Condition>,
    ) -> Result<Offset, Fault> {
        let node = &commands.node;
        let first = &self.events[0];
        let stream = &first.stream;
        node.wait_for(Feature::Jobs, call.until).await;
        node.check_jobs()?;
        for event in &self.events {
            commands.gate.admit_published(event).await?;
        }
        let expected = match (self.place, self.expected) {
            _ if self.cannot_count() => return Err(self.refusal(commands, stream).await),
            (Some(StreamPlace::First), _) => Some(0),
            (Some(StreamPlace::Later), None) => {
                let read = node.deadlines.by(call.until, has_begun(&*node.journal, stream));
                if !read.await.map_err(|_| too_late())?? {
                    return Err(Fault::stream_absent(stream));
                }
                None
            }
            (_, expected) => expected,
        };
        conditions.push(not_ended(stream));
        conditions.extend(expected.map(|version| match (version, stream.clone()) {
            (0, stream) => Condition::StreamAbsent { stream },
            (version, stream) => Condition::StreamAt { stream, version },
        }));
        let writes = Writes { events: self.events.clone(), records: Vec::new(), conditions };
        match commands.append_to_stream(call, writes, context).await {
            Err(fault) if fault.code() == FaultCode::Contention => {
                Err(self.refusal(commands, stream).await.with_outcome(fault.outcome()))
            }
            Err(fault) if fault.code() == FaultCode::InvalidMessage && !node.runs_here() => {
                let message =
                    format!("the leader refuses `append`; upgrade it: {}", fault.message());
                Err(Fault::new(FaultCode::UpgradePending, message).with_outcome(fault.outcome()))
            }
            appended => appended,
        }
    }

    /// Says why the stream does not take the events.
    async fn refusal(&self, commands: &Commands, stream: &StreamName) -> Fault {
        let node = &commands.node;
        let version = async {
            node.confirmed_head(node.limits.deadline).await?;
            self.held_leases(node).await?;
            commands.streams.check_not_ended(stream).await?;
            Ok(last_event(&*node.journal, stream).await?.map_or(0, |event| event.meta.version))
        };
        match (version.await, self.expected) {
            (Err(fault), _) => fault,
            (Ok(0), Some(0)) => Fault::stream_absent(stream),
            (Ok(_), None) => Fault::stream_exists(stream, &self.events[0].name),
            (Ok(version), Some(expected))
                if version == expected && self.place == Some(StreamPlace::First) =>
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

/// Marks an event whose original time is `at`. A future time would hide the rest of its stream from `At::Time`.
pub(crate) fn mark_imported(
    node: &NodeContext,
    event: &mut NewEvent,
    at: Timestamp,
) -> Result<(), Fault> {
    if at > Timestamp::from_millis(node.host.wall_ms()) + CLOCK_TOLERANCE {
        return Err(Fault::invalid(format!("the original time {at} is in the future")));
    }
    event.tags.push(Tag::from_stored(IMPORTED_TAG));
    Ok(())
}

/// A release may encode the same events in other bytes. The usual advice to take a new key would record them twice.
fn advise(fault: Fault) -> Fault {
    if fault.code() != FaultCode::PayloadMismatch {
        return fault;
    }
    let message = "the key has recorded other events, or the same ones as another release encodes them; read the \
                   stream before you append them under a new key";
    Fault::new(FaultCode::PayloadMismatch, message).with_outcome(fault.outcome())
}
