//! Tells a program what has become of a named job: [`Sends::state`].

use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{
    Command, Context, EncodedRejection, Failure, Fault, FaultCode, StreamKey, owned_name,
};
use serde::{Deserialize, Serialize};

use super::kept_status::{JobEnd, KeptStatus, ended_key, open_key};
use super::progress::{Progress, StoredProgress};
use super::stored::StoredJob;
use super::{JobRuntime, Sends};
use crate::base::context::NodeContext;
use crate::base::failure_events::send_name;
use crate::command::schemas::CommandSchemas;
use crate::command::stored::{read, unreadable};

/// What has become of a named job. `R` is the reply of its command, and `E` the rejection.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::SendState;
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "export.run", reply = String)]
/// # struct Export { id: u64 }
///
/// # async fn example(node: Node) -> Result<(), Fault> {
/// match node.sends().state::<Export>(&("export", 7)).await? {
///     Some(SendState::Done(link)) => println!("download {link}"),
///     Some(SendState::Running { progress, .. }) => println!("{} of {}", progress.done, progress.total),
///     Some(SendState::Pending { .. }) => println!("not ready yet"),
///     _ => println!("there is no such export"),
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum SendState<R, E> {
    /// The job is not due yet, waits for a worker or a retry, or runs and has reported no progress.
    Pending {
        /// The number of failed attempts.
        attempts: u32,
    },
    /// The handler has replied.
    Done(R),
    /// The handler has rejected the command.
    Rejected(E),
    /// The command is a saga, and has begun. [`Node::saga`](crate::Node::saga) has its further state.
    SagaBegun,
    /// The job is a dead letter, or was one until it was discarded.
    Dead,
    /// The job was removed, or replaced by one that keeps no status. A handler without a `Tx` may still have run.
    Cancelled,
    /// The time of `expires_after` has passed.
    Expired,
    /// The handler runs, and has [reported](Progress::report) how far it is.
    Running {
        /// The number of failed attempts before this one.
        attempts: u32,
        /// The latest report that is recorded.
        progress: Progress,
    },
}

/// The state of a job, for the route that serves it.
#[derive(Debug)]
pub struct ServedState<R, E> {
    /// As [`Sends::own_state`] returns it.
    pub state: SendState<R, E>,
    /// True if the job is `Pending` although its handler runs.
    pub runs_without_progress: bool,
}

/// What the journal has under the name of a job.
enum Found {
    Pending { attempts: u32, running: Option<StoredProgress>, keeps_status: bool },
    Ended(KeptStatus),
}

/// The job that a reader asks for.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    command: &'a str,
    tenant: Option<&'a str>,
    /// `None` if the job may have any owner, or none.
    owner: Option<&'a str>,
}

impl Wanted<'_> {
    fn is(self, command: &str, tenant: Option<&str>, owner: Option<&str>) -> bool {
        command == self.command
            && tenant == self.tenant
            && (self.owner.is_none() || owner == self.owner)
    }
}

impl Found {
    fn state<C: Command>(self, name: &str) -> Result<SendState<C::Reply, C::Error>, Fault> {
        match self {
            Self::Pending { attempts, running, .. } => {
                Ok(match running.and_then(StoredProgress::progress) {
                    Some(progress) => SendState::Running { attempts, progress },
                    None => SendState::Pending { attempts },
                })
            }
            Self::Ended(status) => decode::<C>(name, status),
        }
    }
}

impl Sends<'_> {
    /// What has become of the job `name`, whose command is a `C`.
    ///
    /// After its end, a job is found only for the time of its
    /// [`keep_status`](catga_vocabulary::SendOptions::keep_status). The result is `None` after that time, for an
    /// unknown name, for the job of another command, and for a job of another tenant than that of the current call.
    ///
    /// The read is linearizable, and works on any node. With shards, ask the shard whose transaction has made the job.
    /// A reply of an earlier release is upcast by the command's `past_reply`.
    ///
    /// # Errors
    /// When the journal cannot be read, or this release cannot decode the answer. `answer-too-large` if the handler
    /// has answered, but the answer could not be kept.
    pub async fn state<C: Command>(
        self,
        name: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Option<SendState<C::Reply, C::Error>>, Fault> {
        let name = &send_name(name);
        let tenant = Context::current().tenant;
        let wanted = Wanted { command: C::NAME, tenant: tenant.as_deref(), owner: None };
        let found = Box::pin(find(self.0, name, wanted)).await?;
        found.map(|found| found.state::<C>(name)).transpose()
    }

    /// As [`state`](Self::state), but `None` unless the current call has the principal and the tenant that have made
    /// the job. A job that was made without a principal, or for another tenant, has no such owner.
    ///
    /// # Errors
    /// Also `internal` if the job has not ended and lacks `keep_status`, since it would not be found after its end.
    pub async fn own_state<C: Command>(
        self,
        name: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Option<SendState<C::Reply, C::Error>>, Fault> {
        Ok(self.served_state::<C>(name).await?.map(|served| served.state))
    }

    /// As [`own_state`](Self::own_state), for a route.
    #[doc(hidden)]
    pub async fn served_state<C: Command>(
        self,
        name: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Option<ServedState<C::Reply, C::Error>>, Fault> {
        let name = &send_name(name);
        let Some(found) = Box::pin(find_own(self.0, name, C::NAME)).await? else { return Ok(None) };
        let runs_without_progress = matches!(
            found,
            Found::Pending { running: Some(running), .. } if running.progress().is_none()
        );
        Ok(Some(ServedState { state: found.state::<C>(name)?, runs_without_progress }))
    }

    /// Declares that a route serves the jobs of `command` whose names have `parts`. A part may have one parameter in
    /// braces.
    #[doc(hidden)]
    pub fn serve_status(self, command: &'static str, parts: &[String]) {
        let escaped: Vec<String> = parts.iter().map(send_name).collect();
        self.0.scheduler.commands.served_statuses.add(command, escaped.join("/"));
    }
}

/// Finds the job `name` of `command` or its kept status, if the current caller is its owner.
async fn find_own(jobs: &JobRuntime, name: &str, command: &str) -> Result<Option<Found>, Fault> {
    let Context { principal, tenant, .. } = Context::current();
    let Some(principal) = principal else { return Ok(None) };
    let wanted = Wanted { command, tenant: tenant.as_deref(), owner: Some(&*principal) };
    match find(jobs, name, wanted).await? {
        Some(Found::Pending { keeps_status: false, .. }) => Err(Fault::internal(format!(
            "a job of `{command}` keeps no status, and would not be found after its end; add `.keep_status(…)`"
        ))),
        found => Ok(found),
    }
}

/// Finds the job `name` or its kept status, if it is the `wanted` one.
async fn find(jobs: &JobRuntime, name: &str, wanted: Wanted<'_>) -> Result<Option<Found>, Fault> {
    let node = &jobs.scheduler.node;
    node.check_tenant(wanted.tenant)?;
    node.current_journal().await?;
    if let Some(tenant) = wanted.tenant
        && let Some(found) = find_stored(node, &owned_name(name, tenant), wanted).await?
    {
        return Ok(Some(found));
    }
    // Earlier releases have stored the jobs of tenants under the plain name too.
    find_stored(node, name, wanted).await
}

async fn find_stored(
    node: &NodeContext,
    name: &str,
    wanted: Wanted<'_>,
) -> Result<Option<Found>, Fault> {
    let journal = &*node.journal;

    // The records are read one by one. The loop repeats if the job has begun or ended meanwhile: both change its open
    // status, and a job that has just ended must not look cancelled.
    loop {
        let open = read::<KeptStatus>(journal, &open_key(name)).await?;
        if let Some(job) = StoredJob::read(journal, name).await? {
            let record = &job.record;
            if !wanted.is(&record.command.name, record.context.tenant.as_deref(), record.owner()) {
                return Ok(None);
            }
            return Ok(Some(if record.is_dead_letter() {
                Found::Ended(KeptStatus { end: JobEnd::Dead.into(), ..KeptStatus::default() })
            } else {
                Found::Pending {
                    attempts: record.failures.attempts,
                    running: StoredProgress::read(journal, name, &job).await?,
                    // A schedule has no end whose status it could keep.
                    keeps_status: record.policy().keep_status_ms > 0 || record.schedule.is_some(),
                }
            }));
        }

        let ended = read::<KeptStatus>(journal, &ended_key(name)).await?;
        let open_at = journal.record(&open_key(name)).await?.map(|head| head.offset);
        if open_at != open.as_ref().map(|(offset, _)| *offset) {
            continue;
        }
        let kept = ended.filter(|(_, status)| status.until_ms > node.host.wall_ms());
        let status = open.or(kept).map(|(_, status)| status);
        let is_wanted = |status: &KeptStatus| {
            wanted.is(&status.command, status.tenant.as_deref(), status.owner.as_deref())
        };
        return Ok(status.filter(is_wanted).map(Found::Ended));
    }
}

fn decode<C: Command>(
    name: &str,
    status: KeptStatus,
) -> Result<SendState<C::Reply, C::Error>, Fault> {
    let to_fault = |why: String| unreadable(&ended_key(name), why);
    let result = match status.end() {
        JobEnd::Cancelled => return Ok(SendState::Cancelled),
        JobEnd::SagaBegun => return Ok(SendState::SagaBegun),
        JobEnd::Dead => return Ok(SendState::Dead),
        JobEnd::Expired => return Ok(SendState::Expired),
        JobEnd::AnswerLost => return Err(answer_lost(name)),
        JobEnd::Replied => {
            let schemas = CommandSchemas::of::<C>();
            let reply = schemas.reply_of(C::NAME, Some(status.version), &status.answer);
            StepResult::Reply(reply.map_err(to_fault)?)
        }
        JobEnd::Rejected => {
            let code = status.code.map(Into::into);
            StepResult::Rejection(EncodedRejection { payload: status.answer, code })
        }
    };
    match result.answer::<C::Format, C::Reply, C::Error>().map_err(to_fault)? {
        Ok(reply) => Ok(SendState::Done(reply)),
        Err(Failure::Domain(rejection)) => Ok(SendState::Rejected(rejection)),
        Err(Failure::Fault(fault)) => Err(fault),
    }
}

fn answer_lost(name: &str) -> Fault {
    let message = format!(
        "the handler of the job {name} has answered, but its answer exceeds `limits.answer_bytes` or cannot be encoded"
    );
    Fault::new(FaultCode::AnswerTooLarge, message)
}
