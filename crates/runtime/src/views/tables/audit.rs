//! Checks that a new executable makes the statements that a table has stored.
//!
//! The proof has their digest. A task computes it again from the history, without the database.

use std::sync::Arc;

use catga_core::sorted::VecSet;
use catga_core::{Fault, Offset};
use catga_host::AbortOnDrop;
use catga_journal::Filter;
use tokio::sync::oneshot;

use super::TableState;
use super::folder::fold;
use super::projector::PAGE;
use super::requests::Request;
use super::transaction::Transaction;
use crate::base::race::yield_now;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::views::provenance::{Doubt, Proof, StatementDigest, StatementRanges};

const LOG_TARGET: &str = "catga_runtime::read::tables::audit";

/// How often each fold must give the same statements before a difference counts. A value may depend on the order of a
/// `HashMap`.
const RUNS_TO_DIFFER: usize = 24;

/// What is known about the statements in the database.
#[derive(Default)]
pub(super) struct Audit {
    digest: StatementRanges,
    upto: Offset,
    /// The executable that makes all of them; zero if none is known.
    build: Option<u64>,
    /// Gets true if the running check finds a difference.
    verdict: Option<oneshot::Receiver<bool>>,
    /// True if another node has written since the check began.
    is_shared: bool,
}

impl Audit {
    /// Goes on from a database at `position`. Without a digest of its statements, a new one begins.
    pub(super) fn move_to(&mut self, position: Offset, proof: Option<&Proof>) {
        let proof = proof.filter(|it| it.offset >= position.0);
        (self.digest, self.upto, self.build) = match proof {
            Some(it @ Proof { statements: Some(whole), .. }) => {
                (StatementRanges::of(*whole, &it.statement_ranges), Offset(it.offset), it.build)
            }
            _ => (StatementRanges::of(StatementDigest::empty(position), &[]), position, None),
        };
    }

    /// Notes that another node has stored `proof`. A start has already reported other folds, so their digest ends.
    pub(super) fn follow(&mut self, proof: &mut Proof, table: &TableState) {
        self.is_shared = true;
        if !table.provenance.has_folds_of(proof) {
            proof.statements = None;
        }
    }

    /// Starts the check, if another executable has made statements and the rows lack no held effect.
    pub(super) fn start(
        &mut self,
        table: &Arc<TableState>,
        commands: &Arc<Commands>,
    ) -> Option<AbortOnDrop> {
        let host = &commands.node.host;
        if self.build? == host.executable_hash()? || table.dead_letters().complete_upto().is_some()
        {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        self.verdict = Some(receiver);
        let table = table.clone();
        let commands = commands.clone();
        let check = Check { table, commands, stored: self.digest.clone(), upto: self.upto };
        Some(AbortOnDrop(host.spawn_behind("refold", Box::pin(check.run(sender)))))
    }

    /// The digest, its ranges and the executable for the proof of `transaction`. Call it before its doubt is read.
    pub(super) fn with(
        &mut self,
        transaction: &Transaction<'_>,
        own: Option<u64>,
    ) -> (Option<StatementDigest>, Vec<StatementDigest>, Option<u64>) {
        match self.verdict.as_mut().and_then(|it| it.try_recv().ok()) {
            // The doubt is stored in its place, so that one change is reported once.
            Some(true) => self.move_to(self.upto, None),
            Some(false) if !self.is_shared => self.build = own,
            _ => {}
        }
        let mut digest = self.digest.clone();
        let mut newest = self.upto;
        for (step, statement) in transaction.steps.iter().zip(&transaction.statements) {
            if step.event.0 > newest {
                digest.begin(newest);
                newest = step.event.0;
            }
            digest.add(step.event, statement);
        }
        let build = if self.build.or(own) == own { own } else { Some(0) };
        (Some(digest.whole()), digest.digests().to_vec(), build)
    }
}

struct Check {
    table: Arc<TableState>,
    commands: Arc<Commands>,
    stored: StatementRanges,
    upto: Offset,
}

impl Check {
    /// Blocks.
    async fn run(self, verdict: oneshot::Sender<bool>) {
        match self.difference().await {
            Ok(difference) => {
                if let Some(difference) = difference {
                    self.table.provenance.set_doubt(Doubt::OtherStatements { difference }.key());
                }
                let _ = verdict.send(difference.is_some());
                // So that the proof is written soon.
                self.table.store_upto(self.table.stored().next());
            }
            Err(error) => {
                let table = self.table.definition.name;
                tracing::warn!(target: LOG_TARGET, table, %error, "cannot check the statements of a table; the next start tries again");
            }
        }
    }

    /// None if the statements are the same, or cannot be compared.
    async fn difference(&self) -> Result<Option<u64>, Fault> {
        let journal = &*self.commands.node.journal;
        let definition = &self.table.definition;
        let discarded = VecSet::from_iter(Request::discarded(journal, definition).await?);
        let Some(made) = self.digest(&discarded, 1).await?.filter(|it| *it != self.stored) else {
            return Ok(None);
        };
        // The rows may have events that the check has skipped: a rebuild stores a discarded one that no longer fails.
        let stored = self.stored.digests();
        let made = made.digests();
        let mut differing = Vec::new();
        for at in (0..stored.len()).filter(|&at| stored[at] != made[at]) {
            let upto = stored.get(at + 1).map_or(self.upto, |next| Offset(next.after));
            let range = (Offset(stored[at].after), upto);
            if made[at].places == stored[at].places
                || (discarded.is_empty()
                    && !self.table.provenance.has_forgotten(journal, range).await?)
            {
                differing.push(at);
            }
        }
        if differing.is_empty() {
            return Ok(None);
        }
        let again = self.digest(&discarded, RUNS_TO_DIFFER).await?;
        differing.retain(|&at| again.as_ref().is_some_and(|it| it.digests()[at] == made[at]));
        let difference = |at: usize| made[at].statements.wrapping_sub(stored[at].statements);
        Ok(differing.into_iter().map(difference).reduce(u64::wrapping_add))
    }

    /// The digest of the statements of this executable; none if it varies within `runs`.
    async fn digest(
        &self,
        discarded: &VecSet<Offset>,
        runs: usize,
    ) -> Result<Option<StatementRanges>, Fault> {
        let node = &self.commands.node;
        let definition = &self.table.definition;
        let work = node.supervisor.work(WorkKind::Task, &format!("refolding {}", definition.name));
        let mut after = Offset(self.stored.whole().after);
        let filter = Filter::Names(definition.events);
        let mut digest = self.stored.emptied();
        while after < self.upto {
            let page = self.commands.releases.page(&*node.journal, after, &filter, PAGE).await?;
            let with_page = || {
                let mut digest = digest.clone();
                let _attempt =
                    work.begin(after.0).map_err(|why| Fault::internal(why.to_string()))?;
                for event in &page.events {
                    let place = (event.meta.position.offset, event.meta.index);
                    if place.0 <= self.upto
                        && !discarded.contains(&place.0)
                        && let Ok(rows) = fold(definition, event)
                    {
                        rows.statements().iter().for_each(|it| digest.add(place, it));
                    }
                }
                Ok::<_, Fault>(digest)
            };
            let next = with_page()?;
            for _ in 1..runs {
                if with_page()? != next {
                    return Ok(None);
                }
            }
            (digest, after) = (next, page.upto);
            yield_now().await;
        }
        Ok(Some(digest))
    }
}
