use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::{
    Boundary, Condition, EventMeta, Fault, MessageId, NewEvent, Offset, Position, RecordedEvent,
    SessionId, Source, Staged, StagedPerson, StreamName, StreamSlice, Timestamp, is_of_blind_index,
    person_needs_tenant,
};

use crate::personal::test_person;
use crate::tenants::TenantRules;

/// The incarnation of the journal in all tests.
pub(crate) const INCARNATION: u64 = 1;

/// The events that were recorded before. Each given event is an effect of its own.
#[derive(Clone, Debug, Default)]
pub(crate) struct PastEvents {
    pub(crate) events: Vec<RecordedEvent>,
    pub(crate) tenants: TenantRules,
}

impl PastEvents {
    /// Records `event` as a journal would, with the next offset and the next version of its stream.
    pub(crate) fn record(&mut self, event: NewEvent, at: Timestamp, tenant: Option<Arc<str>>) {
        let offset = self.offset().next();
        let position = Position { incarnation: INCARNATION, partition: 0, offset };
        let version = self.of_stream(&event.stream).last().map_or(0, |last| last.meta.version) + 1;
        let mut meta = EventMeta::new(position, event.stream, version, at);
        meta.message_id = MessageId::new(SessionId(1), offset.0);
        meta.tenant = tenant;
        self.events.push(RecordedEvent {
            name: event.name.into(),
            schema: event.schema,
            payload: event.payload,
            tags: event.tags.into(),
            meta,
        });
    }

    /// Gives `tenant` to the events that have none.
    pub(crate) fn assign_to(&mut self, tenant: &Arc<str>) {
        for event in &mut self.events {
            event.meta.tenant.get_or_insert_with(|| Arc::clone(tenant));
        }
    }

    /// Checks that `tenant` may begin the new streams of `staged`, and append to those that it has not loaded.
    pub(crate) fn admit_events(&self, staged: &Staged, tenant: Option<&str>) -> Result<(), Fault> {
        let appended = staged.appended_streams();
        let written = staged.events.iter().map(|event| &event.stream);
        let begun = written.filter(|stream| self.of_stream(stream).next().is_none());
        appended.iter().chain(begun).try_for_each(|stream| self.admit(stream, tenant))
    }

    fn admit(&self, stream: &StreamName, tenant: Option<&str>) -> Result<(), Fault> {
        let owner = self.of_stream(stream).next().map(|first| first.meta.tenant.as_deref());
        self.tenants.admit(stream, owner, tenant)
    }

    pub(crate) fn events(&self) -> &[RecordedEvent] {
        &self.events
    }

    pub(crate) fn of_stream(&self, stream: &StreamName) -> impl Iterator<Item = &RecordedEvent> {
        self.events.iter().filter(move |event| event.meta.stream == *stream)
    }

    /// The event that has ended `stream`.
    pub(crate) fn end_of(&self, stream: &StreamName) -> Option<&RecordedEvent> {
        self.of_stream(stream).last().filter(|last| last.boundary() == Some(Boundary::End))
    }

    /// The offset of the last effect.
    pub(crate) fn offset(&self) -> Offset {
        self.events.last().map_or(Offset::ZERO, |last| last.meta.position.offset)
    }

    /// The event that conflicts with this condition, as in the engine.
    pub(crate) fn conflict(&self, condition: &Condition) -> Option<&RecordedEvent> {
        match condition {
            Condition::StreamAbsent { stream } => self.of_stream(stream).last(),
            Condition::StreamAt { stream, version } => {
                self.of_stream(stream).last().filter(|last| last.meta.version != *version)
            }
            Condition::TagQuiet { tag, after } => {
                let tagged = self.events.iter().filter(|event| event.tags.contains(tag));
                tagged.last().filter(|last| last.meta.position.offset > *after)
            }
            // No person is erased and no lease is lost in a test without a node.
            Condition::RecordAt { .. } => None,
            other => panic!("the test kit does not support the condition {other:?}"),
        }
    }
}

/// Serves the reads of transactions under test.
impl Source for PastEvents {
    fn read_stream<'a>(
        &'a self,
        stream: &'a StreamName,
    ) -> BoxFuture<'a, Result<StreamSlice, Fault>> {
        let events = self.of_stream(stream).cloned().collect();
        Box::pin(async { Ok(StreamSlice { events }) })
    }

    fn has_tenants(&self) -> bool {
        self.tenants.are_separate
    }

    fn check_tenant<'a>(
        &'a self,
        stream: &'a StreamName,
        tenant: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move { self.admit(stream, tenant) })
    }

    /// A person is the same in each tenant, so that [`encrypted`](crate::encrypted) needs none.
    fn person<'a>(
        &'a self,
        id: &'a Arc<str>,
        tenant: Option<&'a str>,
    ) -> BoxFuture<'a, Result<StagedPerson, Fault>> {
        let needs_tenant =
            self.tenants.are_separate && !self.tenants.has_global_people && !is_of_blind_index(id);
        Box::pin(async move {
            if needs_tenant && tenant.is_none() {
                return Err(person_needs_tenant());
            }
            Ok(StagedPerson { person: test_person(id), recorded: None })
        })
    }

    /// A test without a node holds each lease with each token.
    fn lease<'a>(&'a self, name: &'a str, _token: u64) -> BoxFuture<'a, Result<Condition, Fault>> {
        Box::pin(async move {
            Ok(Condition::RecordAt { key: StreamName::from_stored(name), offset: None })
        })
    }
}
