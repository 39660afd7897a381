//! Defines [`ImportHandle`], the API for one import of a running node.
//!
//! A program uses it to decrypt the personal data in copied events. Operators use it after a restore of the imported
//! application, and to move a module into an application of its own.

use std::fmt;
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_operator_api::applications::Lost;
use catga_vocabulary::{CallSite, Fault, FaultCode, Format, NO_CONTEXT, Personal, Wire};

use super::lost_jobs;
use super::resume::{Comparison, resume};
use crate::applications::CheckedImport;
use crate::applications::module_move::move_out::{check_named_sends, move_out};
use crate::applications::shards::people::shard_of;
use crate::base::context::NodeContext;
use crate::base::late::Late;
use crate::calls::{Calls, Repeat, check_resumed, decryption, origin, request};
use crate::node::NodeInner;
use crate::{BackupError, Backups, HandedOver, Node};

/// One import of a node, from [`Node::import`](crate::Node::import) or [`Wiring::import`](crate::Wiring::import). Its
/// methods fail with `not-found` if the node has no such import.
///
/// # Example
/// ```
/// # use std::time::Duration;
/// # use catga::prelude::*;
/// #[derive(Clone, Query, Serialize, Deserialize)]
/// #[query(name = "account.total", reply = i64)]
/// struct Total;
///
/// /// Adds up the totals of all shards. Fails if a shard has not replied.
/// async fn total(node: &Node) -> Result<i64, Fault> {
///     let all = node.import("accounts").ask_all(Total, Duration::from_secs(2)).await?;
///     Ok(all.replies.iter().map(|(_shard, cents)| cents).sum())
/// }
/// ```
#[derive(Clone)]
pub struct ImportHandle {
    pub(crate) node: Late<NodeInner>,
    /// The name of the imported application, or of a group of shards.
    pub(crate) application: String,
    /// True if `ask_all` may return the replies of only some shards.
    pub(crate) accepts_incomplete: bool,
}

impl ImportHandle {
    /// Asks the imported application to decrypt `data`. Returns `None` once that application has erased the person.
    /// That application's export needs [`people`](crate::applications::Export::people).
    ///
    /// The error of a subscriber, a job or a saga step may quote decrypted data, and this application stores it. So if
    /// such work decrypts, only the code of its error is kept. To keep the text until an erasure, give this application
    /// root keys, and add [`erase_with_source`](crate::applications::Import::erase_with_source).
    ///
    /// A route cannot decrypt the reply of an imported message. Route a message of your own whose handler calls this.
    ///
    /// # Errors
    /// When the imported application does not answer, or does not know the person.
    pub async fn decrypt<T: Wire, F: Format>(
        &self,
        data: &Personal<T, F>,
    ) -> Result<Option<T>, Fault> {
        let node = self.node.get()?;
        let mut source = self.clone();
        // If the handle names this node's own group of shards, use `people()`, which decrypts the values of every shard
        // in the group. An import would not do, since a shard has no import of itself.
        let own_shard = node.applications.shard.as_ref();
        if own_shard.is_some_and(|own| own.shards.name() == self.application) {
            return Node::of(node).people().decrypt(data).await;
        }
        // Within a group of shards, only the shard that has encrypted the value has its key.
        if let Some(shards) = node.program.inventory.shards.get(&self.application) {
            source.application.clone_from(shard_of(data.encrypted(), shards)?);
        }
        let (import, calls) = source.find()?;

        let body = decryption::encode_request(data.stored_person(), data.encrypted());
        let request = request::new(decryption::NAME, 1, body, &NO_CONTEXT);
        let link = &import.link;
        let within = calls.commands.node.limits.deadline;
        let reply = link.reply(&calls, request, Repeat::Query, within).await?;

        let text = decryption::decode_reply(reply).map_err(|why| link.unreadable(&why))?;
        // The error of a query, or of a task of the program, is not stored.
        let is_error_stored = CallSite::current() != CallSite::Other;
        if text.is_some() && is_error_stored && !is_erasable(&import, &calls.commands.node) {
            calls.commands.node.error_texts.note_unerasable_value();
        }
        if let Some(text) = &text {
            calls.commands.releases.catalog.unread_fields().await?.check::<F, T>(text)?;
        }
        // The error of the decoder is discarded, since it may quote the decrypted text.
        let decode = |text: bytes::Bytes| {
            F::decode_stored(&text).map_err(|_| link.unreadable(&"it has another type"))
        };
        text.map(decode).transpose()
    }

    /// Lists the work between this application and the imported one that either has lost, such as by a restore. The
    /// list can be read again after [`resume`](Self::resume), and after restarts.
    ///
    /// If this handle names a group of shards, the list covers all of them. A shard that does not answer is then one of
    /// [`Lost::gaps`].
    ///
    /// Between two shards, the list has the jobs of both directions.
    ///
    /// The list leaves out direct calls, and these jobs, which are whole:
    ///
    /// - a job that a `Tx` has rejected, or that was withdrawn before it ran;
    /// - a job that the restored caller has repeated, and whose recorded answer it has got. A client's retry of a lost
    ///   saga with its key also removes that saga from the list;
    /// - a job whose saga is in the backup of the callee, and goes on there.
    ///
    /// Its limits are these:
    ///
    /// - `resume` stores the jobs that the callee has lost. A stored job or gap is listed for 90 days, after which the
    ///   next `resume` deletes it.
    /// - The jobs that the caller has lost are read from the callee's history, which records the sender of each job as
    ///   the caller of its transaction. Such a job leaves the list when the callee has forgotten all events of that
    ///   transaction. So does a step whose saga the caller still has, once the steps of that saga are forgotten.
    /// - Of the jobs that were recorded without their sender, only the steps that the callee has lost are listed.
    /// - One search finds 100,000 jobs of each kind for two applications and one restore. More are reported as a gap.
    /// - Call `resume` before the sagas of lost jobs are forgotten. The list has no payloads, and does not know which
    ///   jobs you have repaired.
    ///
    /// # Errors
    /// When the imported application does not answer.
    pub async fn lost(&self) -> Result<Lost, Fault> {
        let fault = match self.find() {
            Ok((import, calls)) => return lost_with(&import, &calls).await,
            Err(fault) => fault,
        };
        let node = self.node.get()?;
        if !node.program.inventory.shards.contains_key(&self.application) {
            return Err(fault);
        }
        let calls = node.scheduling.calls.clone();
        let mut shards = node.applications.imports.clone();
        shards.retain(|import| *import.link.import() == self.application);
        drop(node);

        check_resumed(&calls.scheduler).await?;
        let mut all = Lost::default();
        for shard in shards {
            match lost_with(&shard, &calls).await {
                Ok(lost) => {
                    all.jobs.extend(lost.jobs);
                    all.undecided.extend(lost.undecided);
                    all.gaps.extend(lost.gaps);
                    all.steps.extend(lost.steps);
                    all.copied_effects += lost.copied_effects;
                }
                Err(fault) => all.gaps.push(lost_jobs::gap("the jobs with", &shard.link, &fault)),
            }
        }
        Ok(all)
    }

    /// Accepts the present journal of the imported application, for example after a restore, so that jobs, saga steps
    /// and the copying of events continue. It repairs nothing, and returns what is [`lost`](Self::lost). If the
    /// imported application has forgotten events before they were copied, copying continues without them.
    ///
    /// Also call it if the imported application replaces a module of this application, and deliberately starts without
    /// that module's data.
    ///
    /// A callee with its journal in memory needs no such call after a restart, but a job without an answer may run
    /// again.
    ///
    /// If this application was restored instead, its steps with the same input get their recorded answers, and
    /// withdrawn ones time out. Other steps, and the jobs of repeated commands, run again. Any job may run again if the
    /// backup is over a week old, or older than the import. Events that it records again are copied again.
    ///
    /// # Errors
    /// When the imported application does not answer.
    pub async fn resume(&self) -> Result<Lost, Fault> {
        let (import, calls) = self.find()?;
        origin::abandon_handled(&calls, &import.link).await?;
        let mut lost = resume(&import, &calls).await?;
        // Wake the task that watches the import, so that it clears its findings at once.
        import.link.changed.notify_one();
        Box::pin(lost_jobs::complete(&mut lost, &import.link, &calls)).await;
        Ok(lost)
    }

    /// Moves a module and its data into an application of its own. This release must have replaced the module by this
    /// import, and the new application must not be running yet.
    ///
    /// It makes a backup from which the new application is restored. The sagas and jobs that move are ended here, and
    /// continue there. They are the ones that this program can neither run locally nor pass on to an import, and the
    /// jobs whose names begin with one of `send_prefixes`. After a failure, call it again.
    ///
    /// Move one module in each release. A named job can be replaced or removed only where it is, so move those of the
    /// module by their prefixes. Both sides must use the same names for their imports and their callers.
    ///
    /// Before the hand-over, a release with the module undoes the move; after an interrupted one, also run `resume`.
    /// After the hand-over, that release starts only on the hand-over's backup.
    ///
    /// Until the hand-over, `/health` names the module's work, also as `rehearsal-failed`. The jobs of an interrupted
    /// hand-over are `restored-jobs-held`. No backup is removed until the new application has answered.
    ///
    /// Both journals then have the keys of all people. Events are copied in both directions, from the point where the
    /// journals split.
    ///
    /// The retry of a command from before the move gets its recorded answer. If that command was a saga, this
    /// application answers `wrong-state` with the outcome `unknown`, and the new application has the answer. An
    /// idempotency key belongs to its caller, so a later command runs twice if it is sent through this application and
    /// also directly.
    ///
    /// # Errors
    /// As for [`Node::backup`](crate::Node::backup). The fault `wrong-state` if a member may still have the module, if
    /// a saga and its child would end up in different applications, or if the new application has already answered.
    pub async fn hand_over(
        &self,
        into: impl Into<Backups>,
        send_prefixes: &[&str],
    ) -> Result<HandedOver, BackupError> {
        let (import, calls) = self.find()?;
        let node = self.node.get()?;
        if node.data_dir.get().is_none() {
            return Err(BackupError::NoDisk);
        }
        Box::pin(move_out(&calls, &import.link, &node.backups, into.into(), send_prefixes)).await
    }

    /// Checks the operator's `prefixes` before [`hand_over`](Self::hand_over). They are checked only if a named job of
    /// one of the module's commands is pending. There must then be at least one prefix, and each must match a job.
    #[doc(hidden)]
    pub fn check_named_sends<'a>(
        &'a self,
        prefixes: &'a [&'a str],
    ) -> BoxFuture<'a, Result<(), BackupError>> {
        Box::pin(async move {
            let (import, calls) = self.find()?;
            check_named_sends(&calls, &import.link, prefixes).await
        })
    }

    /// Looks up the import that this handle names.
    fn find(&self) -> Result<(Arc<CheckedImport>, Arc<Calls>), Fault> {
        let node = self.node.get()?;
        let imports = &node.applications.imports;
        let found = imports.iter().find(|import| import.link.application == self.application);
        let Some(import) = found else {
            let names: Vec<_> = imports.iter().map(|import| &import.link.application).collect();
            let message = format!(
                "this node does not import `{}`; its imports are {names:?}",
                self.application
            );
            return Err(Fault::new(FaultCode::NotFound, message).of_call());
        };
        Ok((import.clone(), node.scheduling.calls.clone()))
    }
}

/// Lists what this application and the callee of `import` have lost.
fn lost_with<'a>(
    import: &'a CheckedImport,
    calls: &'a Calls,
) -> BoxFuture<'a, Result<Lost, Fault>> {
    Box::pin(async move {
        let mut lost = Comparison::of(import, calls).await?.lost;
        lost_jobs::complete(&mut lost, &import.link, calls).await;
        Ok(lost)
    })
}

/// True if an erasure in the imported application hides the error texts that `node` has stored.
fn is_erasable(import: &CheckedImport, node: &NodeContext) -> bool {
    let copies_erasures = import.copy.as_ref().is_some_and(|copier| copier.has_erasures);
    copies_erasures && node.error_texts.are_encrypted()
}

impl fmt::Debug for ImportHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ImportHandle").field(&self.application).finish()
    }
}
