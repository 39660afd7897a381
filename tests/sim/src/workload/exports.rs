//! Exports: named sends with a policy of their own and a kept status. The [`Fate`] of an export says how its handler
//! behaves. A [client] orders it, watches its state, and may cancel it. [Subscribers](reactions) react to its failure.
//!
//! Some exports are urgent or expire, and the second release has other policies. A run checks that no attempt has a
//! number beyond its policy. With releases, a failure event may be missing if the export was ordered before the new
//! subscriber first ran.

pub(crate) mod client;
pub(crate) mod letters;
pub(crate) mod reactions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use catga::history::Offset;
use catga::prelude::*;
use catga::resilience::Retry;
use catga::{Context, SendState};
use catga_host::Host;

use super::coverage::Case;
use super::features::Feature;
use super::releases::Release;
use super::world::World;
use crate::Invariant;
use crate::invariants::SeenState;

/// The first part of the name of an export's send. The second is its number.
pub(crate) const SEND: &str = "export";

/// The error of each attempt that fails on purpose.
const OUT_OF_ORDER: &str = "the exporter is out of order";

const RETRY_DELAY: Duration = Duration::from_millis(60);

const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(200);

const EXPIRY: Duration = Duration::from_millis(400);

/// The attempts of an export that only its expiry can end within a run.
const ENDLESS_ATTEMPTS: u32 = 1_000;

const BRIEF_KEEP: Duration = Duration::from_millis(700);

/// Longer than any run.
const LONG_KEEP: Duration = Duration::from_hours(24);

/// What the handler of an export does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Fate {
    Replies,
    /// Fails in its first attempt.
    RepliesLater,
    Rejects,
    /// Fails in each attempt.
    Fails,
    /// Never returns, so only the `attempt_timeout` ends an attempt.
    Hangs,
    /// Fails in each attempt, and has more attempts than fit before its expiry.
    Expires,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Export {
    pub(crate) number: u64,
    pub(crate) fate: Fate,
    /// True if the send is a [`WriteExport`], and false if it is an [`UploadExport`].
    pub(crate) has_tx: bool,
    pub(crate) is_urgent: bool,
    pub(crate) has_limit: bool,
    pub(crate) has_expiry: bool,
    /// True if the kept status must vanish within the run.
    pub(crate) is_kept_briefly: bool,
    /// True if the subscriber that announces the export fails in each attempt.
    pub(crate) is_secret: bool,
    pub(crate) delay_ms: u64,
}

/// An export with the attempts that the ordering release has given it. They hold whichever release runs the send.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) export: Export,
    pub(crate) attempts: u32,
}

/// The reply of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) number: u64,
    pub(crate) attempt: u32,
}

#[derive(Clone, Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum ExportError {
    #[error("export {number} is too large")]
    TooLarge { number: u64 },
}

pub(crate) type ExportState = SendState<Receipt, ExportError>;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.order")]
struct OrderExport {
    export: Export,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.cancel")]
struct CancelExport {
    number: u64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.write", reply = Receipt, error = ExportError)]
pub(crate) struct WriteExport {
    order: Order,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export.upload", reply = Receipt, error = ExportError)]
pub(crate) struct UploadExport {
    order: Order,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Progress {
    Ordered(Order),
    /// The effect of a [`WriteExport`].
    Written(Receipt),
    /// The send was removed, unless it had ended.
    Cancelled,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "export.progressed", stream = ExportLog, key = number)]
pub(crate) struct Progressed {
    pub(crate) number: u64,
    pub(crate) progress: Progress,
}

#[derive(Clone, Default)]
pub(crate) struct ExportLog;

#[aggregate(name = "export")]
impl ExportLog {
    fn progressed(&mut self, _event: &Progressed) {}
}

/// What the world outside of the nodes knows of the exports.
#[derive(Default)]
pub(crate) struct ExportNotes {
    /// The replies of the handler without a `Tx`. The journal need not have recorded each.
    pub(crate) uploads: BTreeSet<Receipt>,
    /// The exports whose send the operator has tried to retry.
    pub(crate) retried_sends: BTreeSet<u64>,
    /// The exports whose announcement the operator has tried to retry.
    pub(crate) retried_announcements: BTreeSet<u64>,
    /// What the clients have last seen of each export.
    pub(crate) seen: BTreeMap<u64, SeenState>,
    /// The end of the history when the reacting subscriber first ran.
    pub(crate) wanted_since: Option<Offset>,
}

impl ExportNotes {
    /// Forgets what a restore has undone. The journal has the effects up to `kept`.
    pub(crate) fn rewind(&mut self, kept: Offset) {
        self.seen.clear();
        self.wanted_since.take_if(|since| *since > kept);
    }
}

pub(super) struct Exports {
    pub(super) world: Arc<World>,
    pub(super) release: Release,
}

#[service]
impl Exports {
    async fn order(&self, cmd: OrderExport, tx: &mut Tx) -> Answer<()> {
        let export = cmd.export;
        let attempts = match (export.fate, self.release) {
            (Fate::Expires, _) => ENDLESS_ATTEMPTS,
            (_, Release::First) => 2,
            (_, Release::Second) => 3,
        };
        let order = Order { export, attempts };
        tx.append(Progressed { number: export.number, progress: Progress::Ordered(order) });

        let send = if export.has_tx {
            tx.send(WriteExport { order })
        } else {
            tx.send(UploadExport { order })
        };
        let mut send = send
            .named(&(SEND, export.number))
            .after(Duration::from_millis(export.delay_ms))
            .retry(Retry::new(attempts, RETRY_DELAY))
            .attempt_timeout(ATTEMPT_TIMEOUT)
            .keep_status(if export.is_kept_briefly { BRIEF_KEEP } else { LONG_KEEP });
        if export.is_urgent {
            send = send.urgent();
        }
        if export.has_limit {
            send = send.concurrency("exporter", 2);
        }
        if export.has_expiry {
            send.expires_after(EXPIRY);
        }
        Ok(())
    }

    async fn cancel(&self, cmd: CancelExport, tx: &mut Tx) -> Answer<()> {
        tx.unsend(&(SEND, cmd.number));
        tx.append(Progressed { number: cmd.number, progress: Progress::Cancelled });
        Ok(())
    }

    async fn write(&self, cmd: WriteExport, tx: &mut Tx) -> Answer<Receipt, ExportError> {
        let receipt = self.attempt(cmd.order).await?;
        tx.append(Progressed { number: receipt.number, progress: Progress::Written(receipt) });
        Ok(receipt)
    }

    async fn upload(&self, cmd: UploadExport) -> Answer<Receipt, ExportError> {
        let receipt = self.attempt(cmd.order).await?;
        self.world.exports.lock().uploads.insert(receipt);
        Ok(receipt)
    }
}

impl Exports {
    async fn attempt(&self, order: Order) -> Answer<Receipt, ExportError> {
        let world = &self.world;
        let Export { number, fate, .. } = order.export;
        let attempt = Context::current().attempt();
        if attempt > order.attempts {
            let what = format!("{order:?} gets the attempt {attempt}");
            world.oracle.report_violation(Invariant::Deliveries.broken(what));
        }
        let is_of_other_release = (self.release == Release::First) == (order.attempts == 3);
        world.count(
            Case::PolicyOfOtherRelease,
            usize::from(is_of_other_release && fate != Fate::Expires),
        );
        let lacks_subscriber = self.release == Release::First && world.has(Feature::Releases);
        let is_wanted = world.exports.lock().wanted_since.is_some();
        world.count(Case::SendBesideNewSubscriber, usize::from(lacks_subscriber && is_wanted));
        world.count(Case::TimedOutSend, usize::from(fate == Fate::Hangs && attempt > 1));

        world.host.sleep(world.bank.draw_time(0..60)).await;
        match fate {
            Fate::Replies => Ok(Receipt { number, attempt }),
            Fate::RepliesLater if attempt > 1 => Ok(Receipt { number, attempt }),
            Fate::Rejects => Err(ExportError::TooLarge { number }.into()),
            Fate::Hangs => std::future::pending().await,
            Fate::RepliesLater | Fate::Fails | Fate::Expires => {
                Err(Fault::internal(OUT_OF_ORDER).into())
            }
        }
    }
}
