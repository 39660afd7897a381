//! Finds the jobs that a callee has run, and that this application has lost in a restore of its own.
//!
//! The callee has a receipt for each job, with this journal's position at the time of the call. A job that was called
//! after the backup is a *candidate*. It need not be lost. For example, a saga of the backup repeats its step, and
//! gets the recorded answer. So each candidate is looked up in this journal:
//!
//! | candidate | is whole if |
//! |---|---|
//! | a step or a compensation | its saga has made the same call |
//! | a job | the same job is waiting, or has been answered since the restore |

use std::collections::BTreeSet;
use std::time::Duration;

use catga_journal::{Journal, Survives};
use catga_operator_api::applications::Lost;
use catga_vocabulary::{Fault, Position, payload_hash};

use super::{
    JOBS_MAX, Loss, LostBy, last_seen, own_shard, position, query, start_of_search, too_many,
};
use crate::calls::receipt::{Direction, FoundReceipt, IN_MEMORY, ReceiptScan};
use crate::calls::{Calls, Link};
use crate::command::lineage::Lineage;
use crate::jobs::stored::StoredJob;
use crate::sagas::has_called;

/// A job that is repeated later than this runs again, since the callee has forgotten its key.
const REPEATED_WITHIN: Duration = Duration::from_hours(9 * 24);

/// Adds the jobs of all former incarnations of this journal to `lost`.
pub(super) async fn add(lost: &mut Lost, link: &Link, calls: &Calls) -> Result<(), Fault> {
    let journal = calls.journal();
    if journal.guarantees().survives == Survives::Nothing {
        return Ok(());
    }
    let restores = Lineage::read(journal).await?.restores();
    let latest = query::latest_receipts(link, calls).await?;
    let callee = latest.incarnation;

    for last in latest.receipts {
        let former = last.receipt.incarnation;
        if former == journal.incarnation() || former == IN_MEMORY {
            continue;
        }
        let lost_after = position(former, common_offset(&restores, former));
        let seen = last_seen(journal, &link.application, lost_after.offset.0).await?;
        let mut after = start_of_search(seen, callee);

        let mut candidates = Vec::new();
        while after < last.offset && candidates.len() <= JOBS_MAX {
            let page = query::receipts(link, calls, lost_after, after, last.offset).await?;
            candidates.extend(page.receipts);
            after = page.upto.max(after + 1);
        }
        if after < last.offset {
            lost.gaps.push(too_many(link));
        }

        let unknown_jobs = unknown_jobs(&candidates, link, journal, lost_after).await?;
        let caller = own_shard(link, calls);
        let loss = Loss { link, lost_by: LostBy::Caller, caller, lost_after };
        for found in candidates {
            let is_whole = if found.receipt.step.is_some() {
                has_called(journal, &found.receipt).await?
            } else {
                Some(!unknown_jobs.contains(&found.receipt.origin))
            };
            match is_whole {
                Some(true) => {}
                Some(false) => lost.jobs.push(loss.job_of_receipt(found, callee)),
                None => lost.undecided.push(loss.job_of_receipt(found, callee)),
            }
        }
    }
    Ok(())
}

/// The offset up to which this journal surely has the history of its `former` incarnation. `restores` has the backups
/// from which it was restored, oldest first. A journal without any has begun empty.
fn common_offset(restores: &[Position], former: u64) -> u64 {
    let first = restores.iter().position(|backup| backup.incarnation == former);
    let since = &restores[first.unwrap_or_default()..];
    since.iter().map(|backup| backup.offset.0).min().unwrap_or_default()
}

/// The origins of the jobs among `candidates` that this journal has neither waiting nor answered.
async fn unknown_jobs(
    candidates: &[FoundReceipt],
    link: &Link,
    journal: &dyn Journal,
    lost_after: Position,
) -> Result<BTreeSet<u64>, Fault> {
    // Read the waiting jobs first. One effect removes a job and records its receipt, so no job is missed.
    let mut unknown = BTreeSet::new();
    let mut last_ms = 0;
    for FoundReceipt { receipt, at_ms, .. } in candidates {
        if receipt.step.is_some() {
            continue;
        }
        let waiting = StoredJob::read(journal, &receipt.name).await?;
        if waiting.is_none_or(|send| payload_hash(send.record.id.as_bytes()) != receipt.origin) {
            unknown.insert(receipt.origin);
            last_ms = last_ms.max(*at_ms);
        }
    }

    let latest = Direction::To.latest(journal, &link.application).await?;
    let upto = latest.iter().map(|last| last.offset).max().unwrap_or_default();
    let prefix = Direction::To.prefix(&link.application);
    let mut answered = ReceiptScan::new(journal, prefix, lost_after.offset.0, upto);
    while !unknown.is_empty()
        && let Some(found) = answered.next().await?
        && Duration::from_millis(found.at_ms.saturating_sub(last_ms)) <= REPEATED_WITHIN
    {
        unknown.remove(&found.receipt.origin);
    }
    Ok(unknown)
}
