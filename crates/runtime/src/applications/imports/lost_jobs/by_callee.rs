//! Finds the jobs that this application has recorded as done, and that a restored callee has lost.
//!
//! `imports resume` stores them as the records `catga.agenda/lost/CALLEE/OFFSET-STEP`, each with the JSON of a
//! [`LostJob`]. So the list outlasts the retention of ended sagas, and further restores of the callee.
//!
//! A record is listed for [`KEPT`]. After that, the next `imports resume` deletes it.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_operator_api::applications::Lost;
use catga_vocabulary::{Fault, Offset, StreamName};
use prost::Message;

use super::{
    JOBS_MAX, Loss, LostBy, LostJob, own_shard, position, query, start_of_search, too_many,
};
use crate::calls::description::Description;
use crate::calls::receipt::{Direction, ReceiptScan};
use crate::calls::{Calls, Link};
use crate::command::commit::Writes;
use crate::command::stored::{encode, unreadable};
use crate::sagas::{FoundStep, SagaName, lost_steps};
use crate::scheduler::listing::{RecordScan, ScannedRecord};

/// The most items of [`Lost::steps`].
const STEPS_MAX: usize = 10_000;

/// The number of jobs that one effect stores.
const JOBS_OF_EFFECT: usize = 200;

/// The name of the record which says that a stored list is incomplete.
const GAP: &str = "gap";

/// How long a job or a gap is listed after `imports resume` has stored it.
const KEPT: Duration = Duration::from_hours(90 * 24);

/// The record of a lost job or of a gap.
#[derive(Clone, PartialEq, Message)]
struct LostRecord {
    /// The JSON of the job, or the text of the gap.
    #[prost(string, tag = "1")]
    text: String,
    /// The wall time at which it was stored. A record without it never expires.
    #[prost(uint64, optional, tag = "2")]
    stored_ms: Option<u64>,
}

impl LostRecord {
    fn has_expired(&self, calls: &Calls) -> bool {
        let now_ms = calls.node.host.wall_ms();
        let age = |stored_ms| Duration::from_millis(now_ms.saturating_sub(stored_ms));
        self.stored_ms.is_some_and(|stored_ms| age(stored_ms) >= KEPT)
    }
}

/// Lists what the `callee` has lost since this application has accepted its incarnation `known`.
pub(crate) async fn find(
    link: &Link,
    calls: &Calls,
    callee: &Description,
    known: Option<u64>,
) -> Result<Lost, Fault> {
    let mut lost = Lost::default();
    let incarnation = callee.position.incarnation;
    let Some(former) = known.filter(|known| *known != incarnation) else { return Ok(lost) };
    let journal = calls.journal();
    let application = &link.application;
    let common = callee.common_offset(former);
    let loss = Loss {
        link,
        lost_by: LostBy::Callee,
        caller: own_shard(link, calls),
        lost_after: position(former, common),
    };

    let mut after = 0;
    if common > 0 {
        let seen = query::last_seen(link, calls, common).await?;
        after = start_of_search(seen, journal.incarnation());
    }

    let restored = position(incarnation, common);
    let steps = lost_steps(journal, application, restored, Offset(after), JOBS_MAX).await?;
    let mut is_cut = steps.len() > JOBS_MAX;
    for FoundStep { step, position, goes_on } in steps {
        if !goes_on {
            let mut job = loss.job(position, step.at);
            job.saga = Some(SagaName {
                command: step.command.clone(),
                key: step.key.clone(),
                principal: step.principal.clone(),
            });
            job.step = Some(step.step);
            job.is_compensation = step.is_compensation;
            lost.jobs.push(job);
        }
        if lost.steps.len() < STEPS_MAX {
            lost.steps.push(step);
        }
    }

    // A callee in memory is resumed without an operator after each restart, which must not read all sends again.
    if callee.durable {
        let most = lost.jobs.len() + JOBS_MAX;
        for last in Direction::To.latest(journal, application).await? {
            if last.receipt.incarnation == incarnation {
                continue;
            }
            let key = Direction::To.key(application, last.receipt.incarnation);
            let mut scan = ReceiptScan::new(journal, key, after, last.offset);
            while lost.jobs.len() <= most
                && let Some(found) = scan.next().await?
            {
                if found.receipt.offset > common {
                    lost.jobs.push(loss.job_of_receipt(found, journal.incarnation()));
                }
            }
        }
        is_cut |= lost.jobs.len() > most;
    }
    if is_cut {
        lost.gaps.push(too_many(link));
    }
    Ok(lost)
}

/// Stores the jobs and the gap that [`find`] has returned, and deletes the expired ones. It is safe to repeat.
pub(crate) async fn store(lost: &Lost, link: &Link, calls: &Calls) -> Result<(), Fault> {
    let prefix = prefix(link);
    let key = |name: &str| StreamName::from_stored([&prefix, name].concat());
    delete_expired(&prefix, calls).await?;

    let stored_ms = Some(calls.node.host.wall_ms());
    let record = |text| encode(&LostRecord { text, stored_ms });
    for jobs in lost.jobs.chunks(JOBS_OF_EFFECT) {
        let mut writes = Writes::default();
        for job in jobs {
            let key = key(&name_of(job));
            // The job may have been lost in an earlier restore, which its record must go on naming.
            if calls.journal().record(&key).await?.is_none() {
                let json = serde_json::to_string(job).expect("a job can be written as JSON");
                writes.put(key, record(json));
            }
        }
        if let Some(gap) = lost.gaps.first() {
            writes.put(key(GAP), record(gap.clone()));
        }
        if !writes.records.is_empty() {
            calls.commands.request_writes(writes).await?;
        }
    }
    Ok(())
}

async fn delete_expired(prefix: &str, calls: &Calls) -> Result<(), Fault> {
    let mut writes = Writes::default();
    let mut scan = RecordScan::new(calls.journal(), prefix, "");
    while let Some(ScannedRecord { name, record, .. }) = scan.next::<LostRecord>().await? {
        if record.has_expired(calls) {
            writes.delete(StreamName::from_stored([prefix, &name].concat()));
        }
        if writes.records.len() == JOBS_OF_EFFECT {
            calls.commands.request_writes(std::mem::take(&mut writes)).await?;
        }
    }
    if !writes.records.is_empty() {
        calls.commands.request_writes(writes).await?;
    }
    Ok(())
}

/// Merges the stored jobs into those that [`find`] has put into `lost`, in the order of this journal.
pub(super) async fn add_stored(lost: &mut Lost, link: &Link, calls: &Calls) -> Result<(), Fault> {
    let mut jobs = BTreeMap::new();
    let prefix = prefix(link);
    let mut scan = RecordScan::new(calls.commands.node.current_journal().await?, &prefix, "");
    while let Some(ScannedRecord { name, record, .. }) = scan.next::<LostRecord>().await? {
        if record.has_expired(calls) {
            continue;
        }
        if name != GAP {
            let job = serde_json::from_str(&record.text).map_err(|error| {
                unreadable(&StreamName::from_stored([&*prefix, &name].concat()), error)
            })?;
            jobs.insert(name, job);
        } else if !lost.gaps.contains(&record.text) {
            lost.gaps.push(record.text);
        }
    }

    for job in lost.jobs.drain(..) {
        jobs.entry(name_of(&job)).or_insert(job);
    }
    lost.jobs.extend(jobs.into_values());
    Ok(())
}

fn prefix(link: &Link) -> String {
    format!("catga.agenda/lost/{}/", link.application)
}

/// The name of the record of `work`. One effect of a saga may record the answers of several steps.
fn name_of(job: &LostJob) -> String {
    let step = job.step.unwrap_or_default();
    format!("{:016x}-{step:04x}-{}", job.position.offset.0, u8::from(job.is_compensation))
}
