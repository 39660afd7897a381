//! The methods of a subscriber: one for each type of event.

use std::any::TypeId;
use std::sync::Arc;

use catga_core::{Event, Layer, RecordedEvent, Subscriber};

use super::run::permanent;
use super::target::{DeliveryError, DeliveryTarget, LayeredSubscriber, SubscriptionTarget};
use crate::subscribers::Subscription;
use crate::subscribers::renames::past_cursors;
use crate::subscribers::renames::past_cursors::Join;

pub(crate) struct Method {
    pub(crate) target: Box<dyn DeliveryTarget>,
    event_type: TypeId,
    /// The stored names of its event.
    pub(crate) events: &'static [&'static str],
    takes_imported: bool,
    pub(crate) past_name: Option<&'static str>,
    /// A pointer, so that a program without past names has none of that code.
    pub(crate) join: Option<Join>,
}

impl Method {
    pub(crate) fn new<H: Subscriber, L: Layer>(subscriber: H, layers: Arc<L>) -> Self {
        Self {
            target: Box::new(LayeredSubscriber { subscriber, layers }),
            event_type: TypeId::of::<H::Event>(),
            events: <H::Event as Event>::NAMES,
            takes_imported: H::IMPORTED_EVENTS,
            past_name: H::PAST_NAME.filter(|it| *it != H::NAME),
            join: if const { H::PAST_NAME.is_some() } { Some(past_cursors::join) } else { None },
        }
    }
}

impl Subscription {
    /// Adds the methods of `other`, which has the same name, or says why they do not fit.
    pub(crate) fn add_methods(&mut self, other: Self) -> Result<(), String> {
        let streams = |it: &Self| it.concurrency.as_ref().map(|it| it.streams);
        let takes_imported = |it: &Self| it.methods().iter().any(|it| it.takes_imported);
        let options = [
            ("each", self.each == other.each),
            ("from", self.from == other.from),
            ("on_failure", self.on_failure == other.on_failure),
            ("attempt_timeout", self.attempt_timeout == other.attempt_timeout),
            ("concurrency", streams(self) == streams(&other)),
            ("imported_events", takes_imported(self) == takes_imported(&other)),
        ];
        if let Some((option, _)) = options.iter().find(|(_, agrees)| !agrees) {
            return Err(format!(
                "they differ in `{option}`; give each impl block the same options"
            ));
        }
        let (SubscriptionTarget::Subscriber(own), SubscriptionTarget::Subscriber(added)) =
            (&mut self.target, other.target)
        else {
            unreachable!("a service declares no bridge")
        };
        if added.iter().any(|new| own.iter().any(|it| it.event_type == new.event_type)) {
            return Err(format!("two of them take `{}`", other.events.join("`, `")));
        }
        own.extend(added);
        // Filters have static names. This happens only at the start of a node.
        self.events = [self.events, other.events].concat().leak();
        self.categories = match [self.categories, other.categories] {
            [[], _] | [_, []] => &[],
            known => known.concat().leak(),
        };
        Ok(())
    }

    /// Empty for a bridge.
    pub(crate) fn methods(&self) -> &[Method] {
        if let SubscriptionTarget::Subscriber(methods) = &self.target { methods } else { &[] }
    }

    /// The method for `event`. None if a former name of an event is in use for another event.
    pub(crate) fn target_of(
        &self,
        event: &RecordedEvent,
    ) -> Result<Option<&dyn DeliveryTarget>, DeliveryError> {
        let mut targets = self.methods().iter().map(|it| &*it.target).filter(|it| it.takes(event));
        match (targets.next(), targets.next()) {
            (target, None) => Ok(target),
            _ => Err(permanent(
                "the event is upcast to the types of two methods, which would share one idempotency key; give one of \
                 them a subscriber of its own",
            )),
        }
    }

    pub(crate) fn past_name_of(&self, event: &RecordedEvent) -> Option<&'static str> {
        self.methods().iter().find_map(|it| it.past_name.filter(|_| it.target.takes(event)))
    }

    /// Its name, and then its past names.
    pub(crate) fn cursor_names(&self) -> Vec<&'static str> {
        let mut names = vec![self.name];
        for past in self.methods().iter().filter_map(|it| it.past_name) {
            names.extend((!names.contains(&past)).then_some(past));
        }
        names
    }
}
