//! Lists the jobs, steps and compensations between two applications that only one of them still has.
//!
//! Suppose that a saga of shard 1 debits an account there, and credits an account on shard 2. After a restore of
//! shard 2, the credit is gone. After a restore of shard 1, the saga and its debit are gone, and the credit stays.
//!
//! The caller finds both kinds:
//!
//! - [`by_callee`] reads the answers that the caller has recorded. `imports resume` stores the result.
//! - [`by_caller`] asks the callee for its [receipts](crate::calls::receipt), and looks for their jobs in the caller's
//!   journal. The result is not stored, since a client's retry can make a lost job whole again.
//!
//! Shards call each other in both directions, so a shard also asks the other one for its list. [`query`] has the
//! questions between two applications.

pub(super) mod by_callee;
mod by_caller;
pub(crate) mod query;

use catga_journal::Journal;
use catga_operator_api::applications::{Lost, LostBy, LostJob};
use catga_vocabulary::{Fault, Offset, Position, Timestamp};

use crate::calls::receipt::{self, FoundReceipt, ReceiptScan};
use crate::calls::{Calls, Link};
use crate::sagas::{last_answer, saga_named};

/// The most jobs that one search finds. A journal that was lost without a backup could have years of them.
const JOBS_MAX: usize = 100_000;

/// How many effects [`last_seen`] reads at most.
const LOOK_BACK: u64 = 100_000;

/// What all jobs have in common that one side of `link` has lost in one restore.
struct Loss<'a> {
    link: &'a Link,
    lost_by: LostBy,
    /// The name of this application, if it is a shard.
    caller: Option<&'a str>,
    lost_after: Position,
}

impl Loss<'_> {
    /// The lost work whose remaining effect is at `position`, without the name of its saga or job.
    fn job(&self, position: Position, at: Timestamp) -> LostJob {
        LostJob {
            lost_by: self.lost_by,
            caller: self.caller.map(str::to_owned),
            callee: self.link.application.clone(),
            saga: None,
            step: None,
            is_compensation: false,
            send: None,
            command: None,
            position,
            at,
            lost_after: self.lost_after,
        }
    }

    /// The job of a receipt that was `found` in the journal with this `incarnation`.
    fn job_of_receipt(&self, found: FoundReceipt, incarnation: u64) -> LostJob {
        let FoundReceipt { receipt, offset, at_ms } = found;
        let mut job = self.job(position(incarnation, offset), Timestamp::from_millis(at_ms));
        job.command = Some(receipt.command);
        job.step = receipt.step;
        job.is_compensation = receipt.is_compensation;
        if receipt.step.is_some() {
            job.saga = Some(saga_named(&receipt.name));
        } else {
            job.send = Some(receipt.name);
        }
        job
    }
}

/// Adds to `lost` what earlier resumptions have stored, what this application has lost itself, and what the callee
/// lists if both are shards of one program. A part that cannot be read becomes one of [`Lost::gaps`].
pub(super) async fn complete(lost: &mut Lost, link: &Link, calls: &Calls) {
    add_own(lost, link, calls).await;
    if own_shard(link, calls).is_some()
        && let Err(fault) = query::add_list_of_shard(lost, link, calls).await
    {
        lost.gaps.push(gap("the jobs from", link, &fault));
    }
}

/// Completes `lost` with the jobs that this application has sent to the callee of `link`.
async fn add_own(lost: &mut Lost, link: &Link, calls: &Calls) {
    if let Err(fault) = by_callee::add_stored(lost, link, calls).await {
        lost.gaps.push(gap("the jobs of earlier restores of", link, &fault));
    }
    if let Err(fault) = by_caller::add(lost, link, calls).await {
        lost.gaps.push(gap("the jobs whose caller has lost them, at", link, &fault));
    }
}

/// Says that `what` is missing for the callee of `link`, and why.
pub(super) fn gap(what: &str, link: &Link, fault: &Fault) -> String {
    format!("cannot list {what} `{}`: {fault}", link.application)
}

/// The gap of a search that has found more than [`JOBS_MAX`] jobs.
fn too_many(link: &Link) -> String {
    format!(
        "one restore has broken more than {JOBS_MAX} jobs to `{}`; later ones are missing",
        link.application
    )
}

/// The name of this application, if it and the callee of `link` are shards of one program.
fn own_shard<'a>(link: &'a Link, calls: &Calls) -> Option<&'a str> {
    let shard = link.shard.as_ref().filter(|shard| shard.is_from_shard)?;
    // A shard has a link to each shard but itself.
    let mut names = shard.placement.applications.iter();
    names.find(|name| calls.links.get(name).is_err()).map(String::as_str)
}

/// A position that the journal of `application` had reached before this `journal` recorded the effect at `upto`.
///
/// If this journal was restored to `upto`, the other side has recorded its halves of all lost jobs after that position.
/// So the search there need not read a year of history, and does not depend on any clock.
async fn last_seen(
    journal: &dyn Journal,
    application: &str,
    upto: u64,
) -> Result<Option<Position>, Fault> {
    let mut scan = ReceiptScan::new(journal, receipt::prefix_of(application), 0, upto);
    scan.search.is_back = true;
    scan.effects_max = LOOK_BACK;
    match scan.next().await? {
        Some(found) => Ok(Some(found.receipt.position())),
        None => last_answer(journal, application, Offset(upto)).await,
    }
}

/// The offset after which a search begins in the journal with this `incarnation`. `seen` comes from [`last_seen`].
fn start_of_search(seen: Option<Position>, incarnation: u64) -> u64 {
    seen.filter(|seen| seen.incarnation == incarnation).map_or(0, |seen| seen.offset.0)
}

fn position(incarnation: u64, offset: u64) -> Position {
    Position { incarnation, partition: 0, offset: Offset(offset) }
}
