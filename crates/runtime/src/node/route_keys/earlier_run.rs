//! Finds the earlier run of a request that no command can look up: this release cannot read the request, or serves its
//! path with an axum handler.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_journal::{Journal, RecordedOutcome};
use catga_vocabulary::{Answer, Context, Fault, MessageId, Offset, Request, RouteRequest};

use super::{RouteKeys, SentRequest, has_key, has_saga, route_hash};
use crate::Node;
use crate::command::admission::PayloadHashes;
use crate::command::admission::call_context::idempotency_key;
use crate::command::durable::CommandVersions;
use crate::command::faults::ran_as_other_command;
use crate::sagas::SagaId;
use crate::sagas::records::instance::Instance;

/// For `catga-http`: what has run with the key of a request.
#[derive(Debug)]
pub enum EarlierRun {
    /// Nothing.
    None,
    /// Another request or command, or one that cannot be compared.
    Other,
    /// This request, with a `Tx`.
    Answered(RecordedRequest),
    /// This request, as a saga.
    Saga,
}

/// For `catga-http`: the recorded answer to a request.
#[derive(Debug)]
pub struct RecordedRequest {
    offset: Offset,
    outcome: RecordedOutcome,
}

impl RecordedRequest {
    /// The answer as the caller of the command `M` gets it.
    pub fn answer_of<M: Request>(&self) -> Answer<M::Reply, M::Error> {
        CommandVersions::of::<M>().decode::<M>(&self.outcome, Some(self.offset))
    }
}

impl RouteKeys {
    /// What a command of this route, in any release, has run with the key in `context`. It writes nothing.
    ///
    /// # Errors
    /// When the journal is not available.
    pub async fn earlier_run(
        &self,
        context: &Context,
        sent: Option<SentRequest>,
    ) -> Result<EarlierRun, Fault> {
        let node = &*self.node.0;
        let journal = &*node.context.journal;
        // Each name below is a scope of its own.
        let mut unscoped = context.clone();
        unscoped.request = RouteRequest::NONE;
        let context = &unscoped;
        confirm_head(&self.node, context).await?;

        let own = self.route.command;
        let stored = node.serving.routes.stored(journal).await?;
        let served = node.serving.routes.served.lock().clone();
        let mut names = self.route.others(&stored, &served);
        let own_records = stored.records.iter().filter(|record| *record.command == *own);
        names.extend(own_records.map(|record| Arc::clone(&record.scope)));
        names.insert(own.into());

        // The digest includes the name of the command, so that of another command never matches.
        let digest = sent.map(|sent| self.digest_of(sent));
        if digest.is_some() && saga_request(journal, own, context).await? == digest {
            return Ok(EarlierRun::Saga);
        }
        let mut found = EarlierRun::None;
        for name in &names {
            if let Some(digest) = digest
                && let Some(key) = idempotency_key(name, context)
                && let Some(offset) = node.commands.admission.find_request(&key, digest).await?
            {
                let outcome = node.context.outcome(offset).await?;
                return Ok(EarlierRun::Answered(RecordedRequest { offset, outcome }));
            }
            if has_key(journal, name, context).await? || has_saga(journal, name, context).await? {
                found = EarlierRun::Other;
            }
        }
        Ok(found)
    }

    /// True if a call passes layers of the program, which may deny its caller the recorded answer.
    pub fn has_edge_layers(&self) -> bool {
        self.node.0.serving.has_edge_layers
    }

    /// Admits a request to an axum handler, which may have replaced the route of a command. `paths` are the forms that
    /// such a route may have had, each with its method.
    ///
    /// # Errors
    /// When such a route has run a request with the key in `context`, or the journal is not available.
    pub async fn admit_to_handler(
        node: &Node,
        title: &str,
        paths: &[String],
        context: &Context,
    ) -> Result<(), Fault> {
        let routes = &node.0.serving.routes;
        let journal = &*node.0.context.journal;
        let stored = routes.stored(journal).await?;
        let mut names = BTreeSet::new();
        for hash in paths.iter().map(|path| route_hash(title, path)) {
            if !routes.served.lock().routes.iter().any(|(served, _command)| *served == hash) {
                let records = stored.records.iter().filter(|record| record.route == hash);
                names.extend(records.flat_map(|record| record.names()));
            }
        }
        if names.is_empty() {
            return Ok(());
        }

        confirm_head(node, context).await?;
        // The handler may send the same command with this key, so only what came from a route counts.
        for name in &names {
            let key = idempotency_key(name, context);
            let recorded = journal.recorded(MessageId::default(), key.as_ref()).await?;
            let has_request = recorded
                .is_some_and(|(_offset, digest)| PayloadHashes::of_digest(digest).is_of_request());
            if has_request || saga_request(journal, name, context).await?.is_some() {
                return Err(ran_as_other_command());
            }
        }
        Ok(())
    }
}

/// A follower may not have the first attempt yet.
async fn confirm_head(node: &Node, context: &Context) -> Result<(), Fault> {
    let node = &node.0.context;
    node.confirmed_head(context.deadline.unwrap_or(node.limits.deadline)).await.map(drop)
}

/// The digest of the HTTP request that has begun the saga of `command` with the key of the call.
async fn saga_request(
    journal: &dyn Journal,
    command: &str,
    context: &Context,
) -> Result<Option<u64>, Fault> {
    let Some(key) = &context.key else { return Ok(None) };
    let id = SagaId::of_key(journal, command, key, context).await?;
    let saga = Instance::load(journal, &id).await?;
    Ok(saga.map(|saga| saga.history.began.request).filter(|digest| *digest != 0))
}
