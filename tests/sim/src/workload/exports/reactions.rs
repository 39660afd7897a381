//! The subscribers of the exports, and those that react to a last failure.
//!
//! | subscriber | takes | does |
//! |---|---|---|
//! | `announce` | the events of exports, and each [`Reacted`] | fails for a secret export, and for some reactions |
//! | `amends` | `DeliveryFailed`, `SendFailed` | records a [`Reacted`], and may send an apology that fails |
//! | `complaints` | `SendFailed` | fails for some exports |
//!
//! So a reaction causes each kind of failure, and none of these may record a further failure event. In a run with
//! releases, only the second release has `amends` and `complaints`.

use std::sync::Arc;
use std::time::Duration;

use catga::failures::{DeliveryFailed, SendFailed};
use catga::prelude::*;
use catga::resilience::Retry;
use catga::{Builder, Context};

use super::{ExportError, OUT_OF_ORDER, Progress, Progressed, SEND};
use crate::Invariant;
use crate::workload::coverage::Case;
use crate::workload::features::Feature;
use crate::workload::releases::Release;
use crate::workload::world::World;

pub(crate) const ANNOUNCE: &str = "announce";
pub(crate) const COMPLAINTS: &str = "complaints";

/// The attempts of `announce` in the first release, and in the second.
pub(super) const FIRST_ATTEMPTS: u32 = 2;
const SECOND_ATTEMPTS: u32 = 3;

const FIRST_RETRY: Retry = Retry::fixed(FIRST_ATTEMPTS, Duration::from_millis(40));
const SECOND_RETRY: Retry = Retry::new(SECOND_ATTEMPTS, Duration::from_millis(30));
const ONCE: Retry = Retry::fixed(1, Duration::from_millis(1));

/// The effect of `amends`.
#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "amends.reacted", stream = Amendment, key = failure)]
pub(crate) struct Reacted {
    /// The `letter_id` of the failure event.
    pub(crate) failure: String,
    /// True if `announce` fails for this event.
    is_secret: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Amendment;

#[aggregate(name = "amendment")]
impl Amendment {
    fn reacted(&mut self, _event: &Reacted) {}
}

/// How an apology fails.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Mishap {
    Rejection,
    DeadLetter,
    /// It succeeds, and sends another one that is rejected.
    InNextSend,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "amends.apologize", error = ExportError)]
pub(crate) struct Apologize {
    number: u64,
    mishap: Mishap,
}

/// Adds the subscribers of `release`.
pub(crate) fn add_to(builder: Builder, world: &Arc<World>, release: Release) -> Builder {
    let announcer = Announcer(Arc::clone(world));
    let apologies = Apologies(Arc::clone(world));
    let builder = builder.service(|_| apologies);
    let builder = match release {
        Release::First => builder.service(|_| FirstAnnouncer(announcer)),
        Release::Second => builder.service(|_| SecondAnnouncer(announcer)),
    };
    if release == Release::First && world.has(Feature::Releases) {
        return builder;
    }
    let amends = Amends(Arc::clone(world));
    builder.service(|_| amends)
}

/// The most attempts that `announce` makes at an event until it gives up, in any release of the run.
pub(crate) fn announce_attempts_max(world: &World) -> u32 {
    if world.has(Feature::Releases) { SECOND_ATTEMPTS } else { FIRST_ATTEMPTS }
}

struct Announcer(Arc<World>);

impl Announcer {
    fn progressed(&self, event: &Progressed) -> Result<(), Fault> {
        let Progress::Ordered(order) = event.progress else { return Ok(()) };
        // An operator's retry grants a further set of attempts, whose numbers go on.
        let is_retried = self.0.exports.lock().retried_announcements.contains(&event.number);
        let attempts_max = announce_attempts_max(&self.0) * if is_retried { 2 } else { 1 };
        let attempt = Context::current().attempt();
        if attempt > attempts_max {
            let what = format!("`announce` makes the attempt {attempt} at {order:?}");
            self.0.oracle.report_violation(Invariant::Deliveries.broken(what));
        }
        self.0.count(Case::RetriedDelivery, usize::from(attempt > 1));
        if order.export.is_secret { Err(Fault::internal(OUT_OF_ORDER)) } else { Ok(()) }
    }

    fn reacted(&self, event: &Reacted) -> Result<(), Fault> {
        self.0.count(Case::FailedDeliveryOfReaction, usize::from(event.is_secret));
        if event.is_secret { Err(Fault::internal(OUT_OF_ORDER)) } else { Ok(()) }
    }
}

struct FirstAnnouncer(Announcer);

#[service]
impl FirstAnnouncer {
    #[subscriber(name = "announce", each = "cluster", from = "start", on_failure = "pass", retry = FIRST_RETRY)]
    async fn progressed(&self, event: &Progressed) -> Result<(), Fault> {
        self.0.progressed(event)
    }

    #[subscriber(name = "announce")]
    async fn reacted(&self, event: &Reacted) -> Result<(), Fault> {
        self.0.reacted(event)
    }
}

struct SecondAnnouncer(Announcer);

#[service]
impl SecondAnnouncer {
    #[subscriber(name = "announce", each = "cluster", from = "start", on_failure = "pass", retry = SECOND_RETRY)]
    async fn progressed(&self, event: &Progressed) -> Result<(), Fault> {
        self.0.progressed(event)
    }

    #[subscriber(name = "announce")]
    async fn reacted(&self, event: &Reacted) -> Result<(), Fault> {
        self.0.reacted(event)
    }
}

struct Amends(Arc<World>);

#[service]
impl Amends {
    #[subscriber(name = "amends", each = "cluster", from = "start")]
    async fn delivery_failed(&self, event: &DeliveryFailed, tx: &mut Tx) -> Result<(), Fault> {
        let export = if event.subscriber == ANNOUNCE { event.key().ok() } else { None };
        react(event.letter_id(), export, tx);
        Ok(())
    }

    /// Only shows that the subscriber runs, even if nothing has failed yet.
    #[subscriber(name = "amends")]
    async fn progressed(&self, _event: &Progressed, _tx: &mut Tx) -> Result<(), Fault> {
        let offset = self.0.history.lock().last_offset();
        self.0.exports.lock().wanted_since.get_or_insert(offset);
        Ok(())
    }

    #[subscriber(name = "amends")]
    async fn send_failed(&self, event: &SendFailed, tx: &mut Tx) -> Result<(), Fault> {
        react(event.letter_id(), export_of_send(&event.name), tx);
        Ok(())
    }

    #[subscriber(name = "complaints", each = "cluster", from = "start", on_failure = "pass", retry = ONCE)]
    async fn complain(&self, event: &SendFailed) -> Result<(), Fault> {
        if export_of_send(&event.name).is_some_and(|number| number % 6 == 4) {
            self.0.count(Case::FailedReaction, 1);
            return Err(Fault::internal(OUT_OF_ORDER));
        }
        Ok(())
    }
}

/// Records the reaction to `failure`. If that concerns an `export`, its number selects the further work that fails.
fn react(failure: String, export: Option<u64>, tx: &mut Tx) {
    tx.append(Reacted { failure, is_secret: export.is_some_and(|number| number % 6 == 3) });
    let Some(number) = export else { return };
    let mishap = match number % 6 {
        0 => Mishap::Rejection,
        1 => Mishap::DeadLetter,
        2 => Mishap::InNextSend,
        _ => return,
    };
    tx.send(Apologize { number, mishap }).retry(ONCE);
}

/// The number of the export whose send has this `name`.
pub(crate) fn export_of_send(name: &str) -> Option<u64> {
    name.strip_prefix(SEND)?.strip_prefix('/')?.parse().ok()
}

/// Both releases have this service, so a node without `amends` may run the work that a reaction has caused.
struct Apologies(Arc<World>);

#[service]
impl Apologies {
    async fn apologize(&self, cmd: Apologize, tx: &mut Tx) -> Answer<(), ExportError> {
        let Apologize { number, mishap } = cmd;
        let failure = match mishap {
            Mishap::Rejection => ExportError::TooLarge { number }.into(),
            Mishap::DeadLetter => Fault::internal(OUT_OF_ORDER).into(),
            Mishap::InNextSend => {
                tx.send(Apologize { number, mishap: Mishap::Rejection });
                return Ok(());
            }
        };
        self.0.count(Case::FailedSendOfReaction, 1);
        Err(failure)
    }
}
