//! Joins the methods of a subscriber, and selects the one that takes an event.
//!
//! A subscriber has one method for each type of event, such as one for `OrderPlaced` and one for `OrderPaid`. The
//! program registers each method separately, and those with the same subscriber name become one subscription.

use std::any::TypeId;
use std::sync::Arc;

use catga_vocabulary::{Each, Event, Layer, RecordedEvent, Subscriber};

use super::follow_up::FollowUp;
use super::run::permanent;
use super::target::{DeliveryError, DeliveryTarget, LayeredSubscriber, SubscriptionTarget};
use crate::subscribers::Subscription;
use crate::subscribers::renames::past_cursors::{self, Join};

/// The part of a subscriber that takes one type of event.
pub(crate) struct Method {
    pub(crate) target: Box<dyn DeliveryTarget>,
    /// The option `or_else`.
    follow_up: Option<Box<dyn DeliveryTarget>>,
    event_type: TypeId,
    /// The names under which events of this type are stored.
    pub(crate) events: &'static [&'static str],
    /// The option `imported_events`.
    pub(crate) takes_imported: bool,
    /// The option `past_name`: the earlier subscriber whose cursor this method continues from. `None` if the option is
    /// missing or equals the current name.
    pub(crate) past_name: Option<&'static str>,
    /// Loads the cursors of the past names. It is a function pointer, so that the code is left out of a program that
    /// uses no `past_name`.
    pub(crate) join: Option<Join>,
}

impl Method {
    pub(crate) fn new<H: Subscriber, L: Layer>(subscriber: H, layers: Arc<L>) -> Self {
        const {
            let is_possible = H::OR_ELSE.is_none() || matches!(H::EACH, Each::Cluster);
            assert!(is_possible, "`OR_ELSE` needs `Each::Cluster`");
        }
        let mut follow_up: Option<Box<dyn DeliveryTarget>> = None;
        // The condition is `const`, so that no code is compiled for a method without the option.
        if const { H::OR_ELSE.is_some() }
            && let Some(send) = H::OR_ELSE
        {
            follow_up = Some(Box::new(FollowUp { subscriber: H::NAME, send }));
        }
        Self {
            target: Box::new(LayeredSubscriber { subscriber, layers }),
            follow_up,
            event_type: TypeId::of::<H::Event>(),
            events: <H::Event as Event>::NAMES,
            takes_imported: H::IMPORTED_EVENTS,
            past_name: H::PAST_NAME.filter(|past_name| *past_name != H::NAME),
            join: if const { H::PAST_NAME.is_some() } { Some(past_cursors::join) } else { None },
        }
    }
}

impl Subscription {
    /// Adds the methods of `other`, which has the same name.
    ///
    /// # Errors
    /// If the two differ in an option, or both take the same type of event.
    pub(crate) fn add_methods(&mut self, other: Self) -> Result<(), String> {
        if let Some(option) = self.first_differing_option(&other) {
            return Err(format!(
                "they differ in `{option}`; give each impl block the same options"
            ));
        }

        let (SubscriptionTarget::Subscriber(own), SubscriptionTarget::Subscriber(added)) =
            (&mut self.target, other.target)
        else {
            unreachable!("a service declares no bridge")
        };
        let is_taken = |new: &Method| own.iter().any(|method| method.event_type == new.event_type);
        if added.iter().any(is_taken) {
            return Err(format!("two of them take `{}`", other.events.join("`, `")));
        }
        own.extend(added);

        // The lists are leaked, because a journal `Filter` needs static names. This happens only when the node is
        // built.
        self.events = [self.events, other.events].concat().leak();
        self.categories = match [self.categories, other.categories] {
            // An empty list means that the categories are unknown, which makes the combined list unknown too.
            [[], _] | [_, []] => &[],
            known => known.concat().leak(),
        };
        Ok(())
    }

    /// The name of the first option in which `other` differs from this subscription.
    fn first_differing_option(&self, other: &Self) -> Option<&'static str> {
        let streams = |subscription: &Self| {
            subscription.concurrency.as_ref().map(|concurrency| concurrency.streams)
        };
        let takes_imported =
            |subscription: &Self| subscription.methods().iter().any(|method| method.takes_imported);

        let options = [
            ("each", self.each == other.each),
            ("from", self.from == other.from),
            ("on_failure", self.on_failure == other.on_failure),
            ("retry", self.retry == other.retry),
            ("attempt_timeout", self.attempt_timeout == other.attempt_timeout),
            ("concurrency", streams(self) == streams(other)),
            ("imported_events", takes_imported(self) == takes_imported(other)),
        ];
        options.iter().find(|(_, agrees)| !agrees).map(|(option, _)| *option)
    }

    /// The methods of the subscriber. A bridge has none.
    pub(crate) fn methods(&self) -> &[Method] {
        if let SubscriptionTarget::Subscriber(methods) = &self.target { methods } else { &[] }
    }

    /// The method that takes `event`.
    ///
    /// Returns `None` if no method takes it, which can happen even though the event's name is in `self.events`. For
    /// example, the method's event type may have been renamed, and another type may now use the old name.
    ///
    /// # Errors
    /// If two methods take the event.
    pub(crate) fn target_of(
        &self,
        event: &RecordedEvent,
    ) -> Result<Option<&dyn DeliveryTarget>, DeliveryError> {
        let targets = self.methods().iter().map(|method| &*method.target);
        let mut takers = targets.filter(|target| target.takes(event));
        match (takers.next(), takers.next()) {
            (target, None) => Ok(target),
            _ => Err(permanent(
                "the event is upcast to the types of two methods, which would share one idempotency key; give one of \
                 them a subscriber of its own",
            )),
        }
    }

    /// The option `or_else` of the method that takes `event`, if that method has one.
    pub(super) fn follow_up_of(&self, event: &RecordedEvent) -> Option<&dyn DeliveryTarget> {
        // If two methods take the event, it has reached neither of them.
        self.target_of(event).ok()?;
        self.methods().iter().find(|method| method.target.takes(event))?.follow_up.as_deref()
    }

    /// The past name of the method that takes `event`, if that method has one.
    pub(crate) fn past_name_of(&self, event: &RecordedEvent) -> Option<&'static str> {
        let mut renamed = self.methods().iter().filter(|method| method.past_name.is_some());
        renamed.find(|method| method.target.takes(event))?.past_name
    }

    /// The names under which the subscriber may have a cursor: first its current name, then each past name once.
    pub(crate) fn cursor_names(&self) -> Vec<&'static str> {
        let mut names = vec![self.name];
        for past_name in self.methods().iter().filter_map(|method| method.past_name) {
            if !names.contains(&past_name) {
                names.push(past_name);
            }
        }
        names
    }
}
