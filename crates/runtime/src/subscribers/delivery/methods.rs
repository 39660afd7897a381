//! One method of a subscriber, with its options.
//!
//! A subscriber has one method for each type of event, such as one for `OrderPlaced` and one for `OrderPaid`. The
//! program registers each method separately, and those with the same subscriber name become one subscription.

use std::any::TypeId;
use std::sync::Arc;

use catga_vocabulary::{Each, Event, Layer, Subscriber};

use super::processing::FollowUp;
use super::target::{DeliveryTarget, LayeredSubscriber};
use crate::subscribers::renames::past_cursors::{self, Join};

/// The part of a subscriber that takes one type of event.
pub(crate) struct Method {
    pub(crate) target: Box<dyn DeliveryTarget>,
    /// The option `or_else`.
    pub(crate) follow_up: Option<Box<dyn DeliveryTarget>>,
    pub(crate) event_type: TypeId,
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
