//! Defines [`ImportHandle`], the API for one import of a running node.
//!
//! A program uses it to decrypt the personal data in imported events. Operators use it after a restore of the imported
//! application, and to move a module into an application of its own.

use std::fmt;
use std::sync::Arc;

use catga_core::{CallSite, Fault, FaultCode, Format, NO_CONTEXT, Personal, Wire};
use catga_host::BoxFuture;

use super::resume::{Comparison, Lost, resume};
use crate::applications::CheckedImport;
use crate::applications::module_move::move_out::{check_named_sends, move_out};
use crate::applications::shards::people::shard_of;
use crate::base::context::NodeContext;
use crate::base::late::Late;
use crate::calls::{Calls, Repeat, decryption, origin, request};
use crate::node::NodeInner;
use crate::{BackupError, Backups, FindingCode, HandedOver, Node};

/// One import of a node, from [`Node::import`](crate::Node::import) or [`Wiring::import`](crate::Wiring::import). Its
/// methods fail with `not-found` if the node has no such import.
#[derive(Clone)]
pub struct ImportHandle {
    pub(crate) node: Late<NodeInner>,
    /// The name of the imported application, or of a group of shards.
    pub(crate) application: String,
}

impl ImportHandle {
    /// Asks the imported application to decrypt `data`. Returns none once that application has erased the person. Its
    /// export needs [`people`](crate::applications::Export::people).
    ///
    /// The errors of a subscriber, a send or a step are stored, and may quote what was decrypted. So to decrypt in such
    /// work, this application needs root keys and
    /// [`erase_with_source`](crate::applications::Import::erase_with_source).
    ///
    /// # Errors
    /// When the imported application does not answer, or does not know the person.
    pub async fn decrypt<T: Wire, F: Format>(
        &self,
        data: &Personal<T, F>,
    ) -> Result<Option<T>, Fault> {
        let node = self.node.get()?;
        let mut source = self.clone();
        // A shard has no import of itself. Its `people` decrypt the values of all shards of its group.
        let own_shard = node.applications.shard.as_ref();
        if own_shard.is_some_and(|own| own.shards.name() == self.application) {
            return Node(node).people().decrypt(data).await;
        }
        // Within a group of shards, only the shard that has encrypted the value has its key.
        if let Some(shards) = node.program.inventory.shards.get(&self.application) {
            source.application.clone_from(shard_of(data.encrypted(), shards)?);
        }
        let (import, calls) = source.find()?;
        warn_unless_erasable(&import, &calls.commands.node);

        let body = decryption::encode_request(data.stored_person(), data.encrypted());
        let request = request::new(decryption::NAME, 1, body, &NO_CONTEXT);
        let link = &import.link;
        let within = calls.commands.node.limits.deadline;
        let reply = link.reply(&calls, request, Repeat::Query, within).await?;

        let text = decryption::decode_reply(reply).map_err(|why| link.unreadable(&why))?;
        // The error of the decoder is discarded, since it may quote the decrypted text.
        let decode = |text: bytes::Bytes| {
            F::decode_stored(&text).map_err(|_| link.unreadable(&"it has another type"))
        };
        text.map(decode).transpose()
    }

    /// Lists the work that the imported application has lost, such as by a restore. To find it, this reads the whole
    /// history of this application's sagas.
    ///
    /// # Errors
    /// When the imported application does not answer.
    pub async fn lost(&self) -> Result<Lost, Fault> {
        let (import, calls) = self.find()?;
        Ok(Comparison::of(&import, &calls).await?.lost)
    }

    /// Lets sends, steps and the copy of events go on with the present journal of the imported application. It repairs
    /// nothing, and returns what is [`lost`](Self::lost). If the imported application has forgotten events that were
    /// not copied, the copy goes on without them.
    ///
    /// Call it also to accept an application that replaces a module of this one without taking over the module's data.
    ///
    /// # Errors
    /// When the imported application does not answer.
    pub async fn resume(&self) -> Result<Lost, Fault> {
        let (import, calls) = self.find()?;
        origin::abandon_handled(&calls, &import.link).await?;
        let lost = resume(&import, &calls).await?;
        // Wakes the task that watches the import, so that its findings end at once.
        import.link.changed.notify_one();
        Ok(lost)
    }

    /// Moves the module that this import has replaced into an application of its own, which must not run yet.
    ///
    /// It makes a backup from which the new application is restored, and ends the sagas and sends that go on in the new
    /// application. Those are the jobs that this program can neither run nor call, and the sends whose names begin with
    /// one of `send_prefixes`. After a failure, call it again.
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

    /// Checks the operator's `prefixes` before [`hand_over`](Self::hand_over). If this application has named sends of
    /// the module's commands, there must be at least one prefix, and each prefix must match a send.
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
        Ok((import.clone(), node.jobs.calls.clone()))
    }
}

/// Reports a finding if a subscriber, a send or a step decrypts data of `import`, and an erasure in the imported
/// application would not reach the error texts that this application stores for such work.
fn warn_unless_erasable(import: &CheckedImport, node: &NodeContext) {
    // The errors of other code are not stored.
    if CallSite::current() == CallSite::Other {
        return;
    }

    let copies_erasures = import.copy.as_ref().is_some_and(|copier| copier.has_erasures);
    let remedy = match (node.error_texts.are_encrypted(), copies_erasures) {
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

impl fmt::Debug for ImportHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ImportHandle").field(&self.application).finish()
    }
}
