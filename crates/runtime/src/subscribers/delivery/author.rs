//! Helps to turn a subscriber's `Tx` into an effect. This file has the steps that differ from those for a command.
//!
//! [`from_tx`](crate::command::effect::from_tx) applies the common rules, and calls an [`Author`] for the rest. A
//! delivery has no caller to answer.

use std::sync::Arc;

use catga_vocabulary::{Context, RecordedEvent, Staged, StreamName, Tx};

use super::owner::Owner;
use super::run::{permanent, transient};
use super::target::DeliveryError;
use crate::command::effect::Author;
use crate::command::jobs::names::Replaced;
use crate::command::jobs::{Cause, JobOrigin};
use crate::command::read_models::Guards;

/// The [`Author`] of the effect of one delivery.
pub(super) struct DeliveryAuthor<'a> {
    owner: &'a Owner,
    /// The event that is delivered.
    event: &'a RecordedEvent,
    context: &'a Context,
    /// The subscriber name from which the ids of sent commands derive. After a rename, it may be the former name.
    name: &'static str,
    /// Says which event has led to the staged events and jobs; `None` if neither is staged. Set by `prepare_sends`.
    cause: Option<Cause>,
    /// True if the subscriber itself has staged events. Set by `prepare_sends`.
    has_events: bool,
    /// `None` if the subscriber has read nothing outside of its `Tx`.
    pub(super) guards: Option<Arc<Guards>>,
    /// True if the transaction is that of the option `or_else`.
    pub(super) is_follow_up: bool,
}

impl<'a> DeliveryAuthor<'a> {
    pub(super) fn new(
        owner: &'a Owner,
        event: &'a RecordedEvent,
        context: &'a Context,
        name: &'static str,
    ) -> Self {
        Self {
            owner,
            event,
            context,
            name,
            cause: None,
            has_events: false,
            guards: None,
            is_follow_up: false,
        }
    }

    /// The cause of the events that the subscriber has staged; `None` if it has staged no event.
    pub(super) fn into_cause_of_events(self) -> Option<Cause> {
        if self.has_events { self.cause } else { None }
    }
}

impl Author for DeliveryAuthor<'_> {
    type Error = DeliveryError;

    /// Fails if the transaction already has a fault.
    async fn admit_tx(&self, tx: &Tx) -> Result<(), DeliveryError> {
        drop(tx.finish_in_place()?);
        Ok(())
    }

    async fn wait_for_start_state(&self) {}

    fn note_guards(&mut self, guards: Guards) {
        self.guards = Some(Arc::new(guards));
    }

    async fn prepare_sends(&mut self, tx: &Tx) -> Result<(), DeliveryError> {
        self.has_events = tx.with_staged(|staged| !staged.events.is_empty());
        if self.has_events || tx.has_sends() {
            let subscriber = self.owner.subscription.name;
            let delivered = &self.event.into();
            let cause = Cause::of_delivery(self.owner.journal(), subscriber, delivered).await;
            self.cause = Some(cause.map_err(transient)?);
        }
        Ok(())
    }

    /// A delivery has no answer, so the size is 0.
    fn encode_answer(&mut self) -> Result<usize, DeliveryError> {
        Ok(0)
    }

    #[cold]
    fn too_large(&self, bytes: usize, limit: usize) -> DeliveryError {
        let why = format!(
            "it emitted an event of {bytes} bytes; the limit is {limit} (`limits.answer_bytes`)"
        );
        permanent(why)
    }

    /// Accepts every transaction. The checks that a command makes here concern its caller, or its turn at a contended
    /// stream or tag, and a delivery has neither.
    fn accept(
        &mut self,
        _staged: &Staged,
        _appended: &[StreamName],
        _requires_tag: bool,
    ) -> Result<(), DeliveryError> {
        Ok(())
    }

    fn send_origin<'a>(&'a self, replaced: Option<&'a Replaced>) -> JobOrigin<'a> {
        let meta = &self.event.meta;
        // After a restore, an event that was delivered may fail. Its follow-up must not get the id of a lost job.
        let suffix = if self.is_follow_up { "/or-else" } else { "" };
        JobOrigin {
            context: self.context,
            id: meta.message_id,
            origin: format!("{}/{}/{}/{}{suffix}", self.name, meta.stream, meta.version, meta.at),
            is_joined: false,
            cause: self.cause.as_ref(),
            replaced,
        }
    }
}
