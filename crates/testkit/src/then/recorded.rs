use std::fmt;

use catga_vocabulary::{
    Boundary, DomainError, NewEvent, Stream, StreamEvent, StreamKey, StreamName,
};

use super::Then;
use crate::difference::differences;
use crate::events::{Events, IntoEvents};
use crate::value::Value;

/// Checks of the recorded events.
impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Checks the recorded events and their order. `expected` is [`events!`](crate::events!), or an array
    /// or a vector of one type.
    ///
    /// Events are compared by name, stream, tags and payload.
    ///
    /// # Panics
    /// If they differ; the message lists the differences.
    #[track_caller]
    pub fn then_events(mut self, expected: impl IntoEvents) -> Self {
        let expected = expected.into_events();
        expected.0.iter().for_each(|written| self.given.readers.add(written));
        self.expect_events("then_events", &expected);
        self
    }

    /// Checks that no event was recorded.
    ///
    /// # Panics
    /// If there is one.
    #[track_caller]
    pub fn then_nothing(self) -> Self {
        self.expect_events("then_nothing", &Events::new());
        self
    }

    /// Checks that the stream `key` of the aggregate `A` was [ended](catga_vocabulary::Loaded::end).
    ///
    /// # Panics
    /// If it was not.
    #[track_caller]
    pub fn then_ended<A: Stream>(self, key: &(impl StreamKey + ?Sized)) -> Self {
        self.expect_boundary("then_ended", Boundary::End, &StreamName::of::<A>(key))
    }

    /// Checks that the stream `key` of the aggregate `A` was [begun again](catga_vocabulary::Loaded::begin_again).
    ///
    /// # Panics
    /// If it was not.
    #[track_caller]
    pub fn then_begun_again<A: Stream>(self, key: &(impl StreamKey + ?Sized)) -> Self {
        self.expect_boundary("then_begun_again", Boundary::BeginAgain, &StreamName::of::<A>(key))
    }

    #[track_caller]
    fn expect_boundary(self, step: &str, boundary: Boundary, stream: &StreamName) -> Self {
        let mut events = self.staged.events.iter();
        assert!(
            events.any(|event| event.stream == *stream && event.boundary() == Some(boundary)),
            "{step}, after {}:\n  expected such an event in {stream}\n{}",
            self.name,
            self.recorded()
        );
        self
    }

    /// The only recorded event of type `X`, for other checks.
    ///
    /// # Panics
    /// If there is none or more than one, or if it cannot be decoded.
    #[track_caller]
    pub fn event<X: StreamEvent>(&self) -> X {
        let mut found = self.staged.events.iter().filter(|event| event.name == X::NAME);
        let (Some(event), None) = (found.next(), found.next()) else {
            panic!(
                "event, after {}:\n  expected one `{}`\n{}",
                self.name,
                X::NAME,
                self.recorded()
            );
        };
        match <X::Format as catga_vocabulary::Format>::decode_stored(&event.payload) {
            Ok(event) => event,
            Err(error) => panic!("the recorded `{}` cannot be decoded: {error}", X::NAME),
        }
    }

    #[track_caller]
    pub(crate) fn expect_events(&self, step: &str, expected: &Events) {
        let recorded = &self.staged.events;
        let mut wrong = Vec::new();
        if recorded.len() != expected.0.len() {
            let expected = expected.0.len();
            let recorded = recorded.len();
            wrong.push(format!("expected {}, recorded {recorded}", count(expected)));
        }
        for (number, (written, recorded)) in (1..).zip(expected.0.iter().zip(recorded)) {
            wrong.extend(
                self.different(&written.event, recorded)
                    .into_iter()
                    .map(|line| format!("event {number}: {line}")),
            );
        }
        if wrong.is_empty() {
            return;
        }
        let expected = expected.0.iter().map(|written| &written.event);
        panic!(
            "{step}, after {}:\n  {}\n  expected\n{}{}",
            self.name,
            wrong.join("\n  "),
            self.listed(expected),
            self.recorded()
        );
    }

    /// One line for each difference between two events.
    fn different(&self, expected: &NewEvent, recorded: &NewEvent) -> Vec<String> {
        // `then_ended` and `then_begun_again` check the reserved tags.
        let mut recorded = recorded.clone();
        recorded.tags.retain(|tag| Boundary::of_tag(tag).is_none());
        let recorded = &recorded;
        if expected == recorded {
            return Vec::new();
        }
        if expected.name != recorded.name {
            return vec![format!("expected `{}`, recorded `{}`", expected.name, recorded.name)];
        }
        let mut lines = Vec::new();
        if expected.stream != recorded.stream {
            let expected = &expected.stream;
            let recorded = &recorded.stream;
            lines.push(format!("expected in {expected}, recorded in {recorded}"));
        }
        if expected.tags != recorded.tags {
            let expected = &expected.tags;
            let recorded = &recorded.tags;
            lines.push(format!("expected the tags {expected:?}, recorded {recorded:?}"));
        }
        let unread = |event: &NewEvent| Value::Bytes(event.payload.to_vec());
        let read = |event| self.given.readers.value(event).unwrap_or_else(|| unread(event));
        lines.extend(differences(&read(expected), &read(recorded)));
        lines
    }

    /// Describes the recorded events and the answer.
    fn recorded(&self) -> String {
        let recorded = self.listed(self.staged.events.iter());
        format!("  recorded\n{recorded}  and it {}", self.answered())
    }

    fn listed<'a>(&self, events: impl Iterator<Item = &'a NewEvent>) -> String {
        super::numbered(events.map(|event| self.given.readers.describe(event)))
    }
}

fn count(events: usize) -> String {
    match events {
        0 => "no event".to_owned(),
        1 => "1 event".to_owned(),
        events => format!("{events} events"),
    }
}
