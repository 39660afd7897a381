use std::fmt;
use std::sync::Arc;

use catga_core::{CallSite, Fault, FaultCode, Format, NO_CONTEXT, Personal, Wire};
use catga_host::BoxFuture;
use serde::Serialize;

use crate::applications::CheckedImport;
use crate::applications::copies::resumption::Resumption;
use crate::applications::module_move::{check_named_sends, hand_over};
use crate::applications::shards::people::shard_of;
use crate::base::context::NodeContext;
use crate::base::late::Late;
use crate::calls::{Calls, ImportRecord, Repeat, decryption, origin, request};
use crate::command::commit::Writes;
use crate::node::NodeInner;
use crate::sagas::{LostStep, lost_steps};
use crate::scheduler::conflicts::Conflicts;
use crate::{BackupError, Backups, FindingCode, HandedOver, Node};

const LOG_TARGET: &str = "catga_runtime::node::applications::import_handle";

/// One import of a node, from [`Node::import`](crate::Node::import) or [`Wiring::import`](crate::Wiring::import). Its
/// methods fail with `not-found` if the node has no such import.
#[derive(Clone)]
pub struct ImportHandle {
    pub(crate) node: Late<NodeInner>,
    pub(crate) application: String,
}

/// What an application no longer has of that which this one knows, such as after a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Lost {
    /// The steps and compensations whose answers it has lost, up to 10,000. Sends and direct calls leave no record here.
    pub steps: Vec<LostStep>,
    /// The number of its effects whose events were copied.
    pub copied_effects: u64,
}

impl ImportHandle {
    /// Asks the application to decrypt `data`; none once the person was erased there. Its export needs
    /// [`people`](crate::applications::Export::people). For background work, this application needs root keys and
    /// [`erase_with_source`](crate::applications::Import::erase_with_source), since its errors are stored.
    ///
    /// # Errors
    /// When it does not answer, or does not know the person.
    pub async fn decrypt<T: Wire, F: Format>(
        &self,
        data: &Personal<T, F>,
    ) -> Result<Option<T>, Fault> {
        let node = self.node.get()?;
        let mut source = self.clone();
        if node.applications.shard.as_ref().is_some_and(|it| it.shards.name() == self.application) {
            return Node(node).people().decrypt(data).await;
        }
        if let Some(shards) = node.program.inventory.shards.get(&self.application) {
            source.application.clone_from(shard_of(data.encrypted(), shards)?);
        }
        let (import, calls) = source.find()?;
        check_erasable(&import, &calls.commands.node);
        let body = decryption::encode_request(data.stored_person(), data.encrypted());
        let request = request::new((decryption::NAME, 1), body, &NO_CONTEXT);
        let link = &import.link;
        let within = calls.commands.node.limits.deadline;
        let reply = link.reply(&calls, request, Repeat::Query, within).await?;
        let text = decryption::decode_reply(reply).map_err(|why| link.unreadable(&why))?;
        // The error of the decoder may quote the text.
        let decode = |text: bytes::Bytes| {
            F::decode_stored(&text).map_err(|_| link.unreadable(&"it has another type"))
        };
        text.map(decode).transpose()
    }

    /// Compares this journal with that of the application. It reads the whole history of sagas.
    ///
    /// # Errors
    /// When the application does not answer.
    pub async fn lost(&self) -> Result<Lost, Fault> {
        let (import, calls) = self.find()?;
        Ok(Comparison::of(&import, &calls).await?.lost)
    }

    /// Lets sends, steps and the copy go on with the journal that the application has now. It repairs nothing, and
    /// returns what is [`lost`](Self::lost). A copy also goes on without the events that the application has forgotten.
    ///
    /// It also accepts an application that replaces a module without its data.
    ///
    /// # Errors
    /// When the application does not answer.
    pub async fn resume(&self) -> Result<Lost, Fault> {
        let (import, calls) = self.find()?;
        origin::abandon_handled(&calls, &import.link).await?;
        let lost = resume(&import, &calls).await?;
        import.link.changed.notify_one();
        Ok(lost)
    }

    /// Moves the module that this import has replaced into an application of its own, which must not run yet. It makes a
    /// backup for that application, and ends the sagas and sends here that go on there.
    ///
    /// Those are the jobs that this program can neither run nor call, and the sends whose names begin with one of
    /// `send_prefixes`. After a failure, call it again.
    ///
    /// # Errors
    /// As for [`Node::backup`](crate::Node::backup). The fault `wrong-state` if a member may still have the module, a saga
    /// and its child would be parted, or the application has already answered.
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
        Box::pin(hand_over((&calls, &import.link), (&node.backups, into.into()), send_prefixes))
            .await
    }

    /// Fails if a [hand-over](Self::hand_over) would leave named sends to the module here, and `prefixes` is empty or
    /// has one that matches no send.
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

    fn find(&self) -> Result<(Arc<CheckedImport>, Arc<Calls>), Fault> {
        let node = self.node.get()?;
        let imports = &node.applications.imports;
        let Some(import) = imports.iter().find(|it| it.link.application == self.application) else {
            let names: Vec<_> = imports.iter().map(|it| &it.link.application).collect();
            let message = format!(
                "this node does not import `{}`; its imports are {names:?}",
                self.application
            );
            return Err(Fault::new(FaultCode::NotFound, message).of_call());
        };
        Ok((import.clone(), node.jobs.calls.clone()))
    }
}

/// Reports background work that decrypts, if its error texts would outlast an erasure at the source.
fn check_erasable(import: &CheckedImport, node: &NodeContext) {
    let has_erasures = import.copy.as_ref().is_some_and(|it| it.has_erasures);
    let remedy = match (node.error_texts.are_encrypted(), has_erasures) {
        _ if CallSite::current() == CallSite::Other => return,
        (true, true) => return,
        (true, false) => "add `.erase_with_source()` to the import",
        (false, true) => "give this application root keys",
        (false, false) => {
            "give this application root keys, and add `.erase_with_source()` to the import"
        }
    };
    let application = &import.link.application;
    let message = format!(
        "a subscriber, a send or a step decrypts personal data of `{application}`, and an error text that quotes it \
         would outlast its erasure; {remedy}"
    );
    let finding = FindingCode::ImportUnerasable.finding(message).with("application", application);
    node.findings.warn(finding);
}

/// What an import has lost, and the writes that let it go on.
struct Comparison {
    lost: Lost,
    writes: Writes,
}

impl Comparison {
    fn of<'a>(import: &'a CheckedImport, calls: &'a Calls) -> BoxFuture<'a, Result<Self, Fault>> {
        Box::pin(async move {
            let link = &import.link;
            let journal = calls.commands.node.current_journal().await?;
            let (offset, mut record) = ImportRecord::bound(link, calls).await?;
            let description = link.describe(calls).await?;
            let incarnation = description.position.incarnation;
            let former = record.incarnation.replace(incarnation).filter(|it| *it != incarnation);
            let mut lost = Lost::default();
            let common = former.map(|it| description.common_offset(it));
            if let Some(common) = common {
                lost.steps = lost_steps(journal, &link.application, (incarnation, common)).await?;
            }
            record.missed_upto = description.forgotten_upto;
            let mut writes = record.writes(link, Some(offset));
            if let Some(copy) = &import.copy {
                let resumption = Resumption::find(
                    copy,
                    calls,
                    incarnation,
                    (common.unwrap_or(u64::MAX), record.begins_after),
                )
                .await?;
                lost.copied_effects = resumption.lost;
                writes.events.extend(resumption.event);
            }
            Ok(Self { lost, writes })
        })
    }
}

pub(super) async fn resume(import: &CheckedImport, calls: &Calls) -> Result<Lost, Fault> {
    let mut conflicts = Conflicts::default();
    let lost = loop {
        let Comparison { lost, writes } = Comparison::of(import, calls).await?;
        if !conflicts.must_repeat(calls.commands.request_writes(writes).await)? {
            break lost;
        }
    };
    let application = &import.link.application;
    let steps = lost.steps.len();
    tracing::info!(target: LOG_TARGET, application, steps, lost.copied_effects, "resumed an import");
    Ok(lost)
}

impl fmt::Debug for ImportHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ImportHandle").field(&self.application).finish()
    }
}
