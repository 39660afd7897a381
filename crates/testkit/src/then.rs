//! Checks of the result of the command under test.

use std::fmt;
use std::sync::Arc;

use catga_runtime::payload_json;
use catga_vocabulary::{
    Answer, Boundary, Condition, DomainError, Due, Failure, FaultCode, NewEvent, RecordedEvent,
    SendPolicy, Staged, StagedSend, Stream, StreamEvent, StreamKey, StreamName, Tx,
};

use crate::difference::differences;
use crate::events::{Events, IntoEvents};
use crate::given::Given;
use crate::past::PastEvents;
use crate::value::Value;

/// The result of the command under test: its answer, the events that it recorded, and the conditions of its
/// transaction.
///
/// Each `then_…` method checks one thing and returns the result. If the check fails, it panics with the
/// expected and the actual value.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.deposited", stream = Account, key = account)]
/// # struct Deposited { account: u64, cents: u64 }
/// # #[derive(Clone, Default)]
/// # struct Account { cents: u64 }
/// # #[aggregate(name = "account")]
/// # impl Account { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "account.deposit", reply = u64)]
/// # struct Deposit { account: u64, cents: u64 }
/// # struct Bank;
/// # #[service]
/// # impl Bank {
/// #     async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<u64> {
/// #         let account = tx.open::<Account>(&cmd.account).await?;
/// #         Ok(account.emit(Deposited { account: cmd.account, cents: cmd.cents })?.cents)
/// #     }
/// # }
/// catga_testkit::given()
///     .when(&Bank, Deposit { account: 7, cents: 30 })
///     .then_reply(30)
///     .then_events([Deposited { account: 7, cents: 30 }])
///     .and()
///     .when(&Bank, Deposit { account: 7, cents: 5 })
///     .then_reply(35);
/// ```
#[derive(Debug)]
pub struct Then<R, E> {
    /// The name of the command or function under test, for panic messages.
    pub(crate) name: String,
    pub(crate) given: Given,
    pub(crate) answer: Answer<R, E>,
    pub(crate) staged: Staged,
    /// The tenant for which the handler has acted: the given one, or that of `tx.for_tenant`.
    pub(crate) tenant: Option<Arc<str>>,
    /// False if a node has run the command. `staged` then has only its events, and the streams that were absent.
    pub(crate) has_tx: bool,
}

impl<R, E> Then<R, E> {
    /// The answer.
    pub fn answer(&self) -> &Answer<R, E> {
        &self.answer
    }

    /// The events that were recorded, in order.
    pub fn events(&self) -> &[NewEvent] {
        &self.staged.events
    }

    /// The conditions of the effect.
    ///
    /// # Panics
    /// After [`when_sent_to`](Given::when_sent_to).
    #[track_caller]
    pub fn conditions(&self) -> &[Condition] {
        &self.transaction().conditions
    }

    #[track_caller]
    fn transaction(&self) -> &Staged {
        assert!(self.has_tx, "a node shows no conditions and no sends: check those after `when`");
        &self.staged
    }

    /// Returns a `Given` for the next command, with the given and the newly recorded events.
    ///
    /// Create the views of the service again, because existing views are not updated.
    pub fn and(self) -> Given {
        let Self { mut given, staged, tenant, .. } = self;
        given.outcome = None;
        for event in staged.events {
            given.past.record(event, given.now(), tenant.clone());
        }
        given
    }
}

impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Describes the answer, after the subject "it".
    pub(crate) fn answered(&self) -> String {
        match &self.answer {
            Ok(reply) => format!("replied {reply:?}"),
            Err(Failure::Domain(error)) => {
                format!("was rejected with {error:?} (`{}`: {error})", error.code())
            }
            Err(Failure::Fault(fault)) => format!("failed with the fault {fault}"),
        }
    }
}

/// Checks of the answer.
impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Checks that the handler replied `expected`.
    ///
    /// # Panics
    /// If it did not.
    #[track_caller]
    pub fn then_reply(self, expected: R) -> Self
    where
        R: PartialEq,
    {
        let holds = self.answer.as_ref().ok() == Some(&expected);
        self.expect_answer("then_reply", holds, format_args!("the reply {expected:?}"));
        self
    }

    /// Checks that the handler returned the rejection `expected`.
    ///
    /// # Panics
    /// If it did not.
    #[track_caller]
    pub fn then_rejected(self, expected: E) -> Self
    where
        E: PartialEq,
    {
        let holds = self.rejection() == Some(&expected);
        self.expect_answer("then_rejected", holds, format_args!("the rejection {expected:?}"));
        self
    }

    /// Checks that the handler returned a rejection with the code `expected`.
    ///
    /// # Panics
    /// If it did not.
    #[track_caller]
    pub fn then_rejected_as(self, expected: &str) -> Self {
        let holds = self.rejection().is_some_and(|error| error.code() == expected);
        self.expect_answer("then_rejected_as", holds, format_args!("a rejection `{expected}`"));
        self
    }

    /// Checks that the answer is a fault with the code `expected`.
    ///
    /// # Panics
    /// If it is not.
    #[track_caller]
    pub fn then_fault(self, expected: FaultCode) -> Self {
        let fault = self.answer.as_ref().err().and_then(Failure::fault);
        let holds = fault.is_some_and(|fault| fault.code() == expected);
        self.expect_answer("then_fault", holds, format_args!("a fault `{}`", expected.as_str()));
        self
    }

    /// The reply, for other checks.
    ///
    /// # Panics
    /// If the answer is a rejection or a fault.
    #[track_caller]
    pub fn into_reply(self) -> R {
        self.expect_answer("into_reply", self.answer.is_ok(), format_args!("a reply"));
        match self.answer {
            Ok(reply) => reply,
            Err(_) => unreachable!("it was checked above"),
        }
    }

    pub(crate) fn rejection(&self) -> Option<&E> {
        self.answer.as_ref().err().and_then(Failure::rejection)
    }

    #[track_caller]
    fn expect_answer(&self, step: &str, holds: bool, expected: fmt::Arguments<'_>) {
        assert!(
            holds,
            "{step}, after {}:\n  expected {expected}\n  but it {}",
            self.name,
            self.answered()
        );
    }
}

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
        numbered(events.map(|event| self.given.readers.describe(event)))
    }
}

fn count(events: usize) -> String {
    match events {
        0 => "no event".to_owned(),
        1 => "1 event".to_owned(),
        events => format!("{events} events"),
    }
}

/// Checks of the sends.
impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Checks that the handler made the same sends and unsends as `expected`: the same commands, options and
    /// tenants, in the same order. A job without `.tenant(…)` has the tenant for which the handler has acted.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "invoice.remind")]
    /// # struct Remind { invoice: u64 }
    /// # const DAY: std::time::Duration = std::time::Duration::from_hours(24);
    /// # async fn issue(tx: &mut Tx, invoice: u64) -> Answer<()> {
    /// #     tx.send(Remind { invoice }).after(14 * DAY).named(&("remind", invoice));
    /// #     Ok(())
    /// # }
    /// catga_testkit::given().when_calling(async |tx| issue(tx, 7).await).then_sends(|tx| {
    ///     tx.send(Remind { invoice: 7 }).after(14 * DAY).named(&("remind", 7u64));
    /// });
    /// ```
    ///
    /// # Panics
    /// If they differ; the message lists both.
    #[track_caller]
    pub fn then_sends(self, expected: impl FnOnce(&mut Tx)) -> Self {
        let mut tx = self.given.tx();
        expected(&mut tx);
        match tx.finish() {
            Ok(staged) => self.expect_sends("then_sends", &staged.sends),
            Err(fault) => panic!("then_sends: an expected send is invalid: {fault}"),
        }
        self
    }

    /// Checks that nothing was sent or unsent, as after each rejection.
    ///
    /// # Panics
    /// If something was.
    #[track_caller]
    pub fn then_sends_nothing(self) -> Self {
        self.expect_sends("then_sends_nothing", &[]);
        self
    }

    #[track_caller]
    fn expect_sends(&self, step: &str, expected: &[StagedSend]) {
        let sent = self.with_tenants(&self.transaction().sends);
        let expected = self.with_tenants(expected);
        assert!(
            sent == expected,
            "{step}, after {}:\n  expected\n{}  sent\n{}  and it {}",
            self.name,
            listed(&expected),
            listed(&sent),
            self.answered()
        );
    }

    /// Gives the handler's tenant to each job that names none.
    fn with_tenants(&self, sends: &[StagedSend]) -> Vec<StagedSend> {
        let mut sends = sends.to_vec();
        for send in &mut sends {
            if let StagedSend::Send { tenant: tenant @ None, .. } = send {
                *tenant = self.tenant.as_deref().map(str::to_owned);
            }
        }
        sends
    }
}

fn listed(sends: &[StagedSend]) -> String {
    numbered(sends.iter().map(|send| match send {
        StagedSend::Send {
            command,
            due,
            name,
            key,
            concurrency,
            policy,
            or_else,
            schedule,
            tenant,
        } => {
            let due = match due {
                Due::After(wait) if wait.is_zero() => "at once".to_owned(),
                Due::After(wait) => format!("after {wait:?}"),
                Due::At(time) => format!("at {time}"),
            };
            let due = schedule.as_ref().map_or(due, |schedule| {
                format!("by {:?}, with Missed::{:?}", schedule.calendar, schedule.missed)
            });
            let name = name.as_ref().map(|name| format!(", named {name}")).unwrap_or_default();
            let key = key.as_ref().map(|key| format!(", with the key {key}")).unwrap_or_default();
            let tenant = tenant.as_ref().map(|tenant| format!(", for the tenant {tenant}"));
            let tenant = tenant.unwrap_or_default();
            let limit = concurrency.as_ref().map(|(key, n)| format!(", {n} at a time for {key}"));
            let limit = limit.unwrap_or_default();
            let has_policy = *policy != SendPolicy::default();
            let policy = if has_policy { format!(", with {policy:?}") } else { String::new() };
            let payload = payload_json(&command.payload);
            let or_else = or_else.as_ref().map(|follow_up| {
                format!(", or else `{}` {}", follow_up.name, payload_json(&follow_up.payload))
            });
            let or_else = or_else.unwrap_or_default();
            format!("`{}` {payload} {due}{tenant}{name}{key}{limit}{policy}{or_else}", command.name)
        }
        StagedSend::Unsend(name) => format!("unsend {name}"),
    }))
}

/// Checks of the conditions.
impl<R: fmt::Debug, E: DomainError> Then<R, E> {
    /// Checks the conditions of the effect, in any order.
    ///
    /// [`then_conflicts_with`](Self::then_conflicts_with) checks the conflicts that they detect.
    ///
    /// # Panics
    /// If the conditions differ.
    #[track_caller]
    pub fn then_conditions(self, expected: impl IntoIterator<Item = Condition>) -> Self {
        let mut unmet: Vec<_> = self.conditions().to_vec();
        let mut missing = Vec::new();
        for condition in expected {
            match unmet.iter().position(|left| *left == condition) {
                Some(place) => drop(unmet.remove(place)),
                None => missing.push(condition),
            }
        }
        assert!(
            missing.is_empty() && unmet.is_empty(),
            "then_conditions, after {}:\n  missing {missing:?}\n  not expected {unmet:?}",
            self.name
        );
        self
    }

    /// Checks that the effect conflicts with another command that records these events first. The handler
    /// would then run again.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Clone, Serialize, Deserialize)]
    /// # #[event(name = "seat.taken", stream = Seat, key = seat)]
    /// # struct SeatTaken { seat: u32, by: String }
    /// # #[derive(Clone)]
    /// # struct Seat;
    /// # #[aggregate(name = "seat")]
    /// # impl Seat { fn taken(_event: &SeatTaken) -> Self { Self } }
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "seat.take", reply = ())]
    /// # struct TakeSeat { seat: u32 }
    /// # struct Seats;
    /// # #[service]
    /// # impl Seats {
    /// #     async fn take(&self, cmd: TakeSeat, tx: &mut Tx) -> Answer<()> {
    /// #         tx.create(SeatTaken { seat: cmd.seat, by: "ann".into() })?;
    /// #         Ok(())
    /// #     }
    /// # }
    /// use catga_testkit::given;
    ///
    /// given()
    ///     .when(&Seats, TakeSeat { seat: 7 })
    ///     .then_conflicts_with([SeatTaken { seat: 7, by: "bob".into() }])
    ///     .then_counts_despite([SeatTaken { seat: 8, by: "bob".into() }]);
    /// ```
    ///
    /// # Panics
    /// If there is no conflict.
    #[track_caller]
    pub fn then_conflicts_with(self, others: impl IntoEvents) -> Self {
        let after = self.after(others);
        assert!(
            self.conflict(&after).is_some(),
            "then_conflicts_with, after {}:\n  expected a conflict, but its effect counts \
             after any of these events; its conditions are {:?}",
            self.name,
            self.staged.conditions
        );
        self
    }

    /// Checks that the effect does not conflict with another command that records these events first.
    ///
    /// # Panics
    /// If it would conflict.
    #[track_caller]
    pub fn then_counts_despite(self, others: impl IntoEvents) -> Self {
        let after = self.after(others);
        if let Some((condition, event)) = self.conflict(&after) {
            panic!(
                "then_counts_despite, after {}:\n  expected that its effect counts, but it \
                 conflicts with `{}` in {}: its condition is {condition:?}",
                self.name, event.name, event.meta.stream
            );
        }
        self
    }

    /// The given events, followed by the events of another command.
    #[track_caller]
    fn after(&self, others: impl IntoEvents) -> PastEvents {
        self.given.clone().events(others).past
    }

    fn conflict<'a>(&'a self, past: &'a PastEvents) -> Option<(&'a Condition, &'a RecordedEvent)> {
        self.conditions().iter().find_map(|condition| Some((condition, past.conflict(condition)?)))
    }
}

/// A numbered list for a message.
pub(crate) fn numbered(items: impl Iterator<Item = String>) -> String {
    let lines: String =
        (1..).zip(items).map(|(number, item)| format!("    {number}. {item}\n")).collect();
    if lines.is_empty() { "    nothing\n".to_owned() } else { lines }
}
