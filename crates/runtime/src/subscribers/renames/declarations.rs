//! What a program declares about the subscribers of its former releases: which it has renamed, which have ended, and
//! which types of events they no longer take.

use crate::StartFault;
use crate::subscribers::Subscriptions;

/// The declarations of the builder.
#[derive(Debug, Default)]
pub(crate) struct Declarations {
    pub(crate) renamed: Vec<Renamed>,
    /// The subscribers whose work no subscriber of this program continues.
    pub(crate) retired: Vec<&'static str>,
    pub(crate) retired_subscriptions: Vec<RetiredSubscription>,
}

/// The subscriber `name` continues the subscriber `former`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Renamed {
    pub(crate) former: &'static str,
    pub(crate) name: &'static str,
}

/// `subscriber` no longer takes the events that are called `event`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetiredSubscription {
    pub(crate) subscriber: &'static str,
    pub(crate) event: &'static str,
}

impl Declarations {
    /// True if the program has renamed or retired the subscriber `former`.
    pub(super) fn mentions(&self, former: &str) -> bool {
        self.retired.contains(&former) || self.renamed.iter().any(|rename| rename.former == former)
    }
}

impl Subscriptions {
    /// The declarations that contradict the subscribers of the program, or each other.
    pub(super) fn wrong_declarations(&self) -> Vec<StartFault> {
        const IN_USE: &str = "the program still has that subscriber, or has it as a `past_name`";
        const UNKNOWN: &str =
            "the program has no such subscriber of recorded events, outbox or inbox";

        let mut faults = Vec::new();
        let mut refuse = |option, value: &str, why: &str| {
            faults.push(StartFault::BadOption {
                option,
                value: format!("`{value}`"),
                why: why.to_owned(),
            });
        };
        let is_in_use = |name: &str| {
            self.all.iter().any(|subscription| subscription.cursor_names().contains(&name))
        };

        let Declarations { renamed, retired, retired_subscriptions } = &self.declarations;
        for &Renamed { former, name } in renamed {
            if is_in_use(former) {
                refuse("renamed_subscriber", former, IN_USE);
            }
            if self.get(name).is_none() {
                refuse("renamed_subscriber", name, UNKNOWN);
            }
            if renamed.iter().any(|other| other.former == former && other.name != name) {
                refuse("renamed_subscriber", former, "only one subscriber can continue it");
            }
        }
        for &name in retired {
            if is_in_use(name) {
                refuse("retired_subscriber", name, IN_USE);
            }
        }
        for &RetiredSubscription { subscriber, event } in retired_subscriptions {
            match self.get(subscriber) {
                None => refuse("retired_subscription", subscriber, UNKNOWN),
                Some(subscription) if subscription.events.contains(&event) => {
                    let why = format!("`{subscriber}` still takes that event");
                    refuse("retired_subscription", event, &why);
                }
                Some(_) => {}
            }
        }
        faults.dedup();
        faults
    }
}
