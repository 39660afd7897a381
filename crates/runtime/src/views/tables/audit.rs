//! Checks that the folds of a new executable make the same statements that a table has already stored.
//!
//! A hash of the folds' source code misses some changes, such as an edit to a function that a fold calls. So each
//! transaction adds its statements to a digest. The digest is stored in the table's *proof*, the record of which
//! journal and which code produced the rows. When another executable starts, a background task computes the digest
//! again from the history, without the database. If the start can wait for that task, a difference makes it rebuild
//! the table. A later difference makes the table incomplete, so that its reads fail until the next start.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, Offset, RecordedEvent};
use catga_host::{AbortOnDrop, timeout};
use catga_journal::Filter;
use tokio::sync::oneshot;

use super::TableState;
use super::fold_runner::fold_unsupervised;
use super::projector::PAGE;
use super::requests::Request;
use super::transaction::Transaction;
use crate::base::race::yield_now;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::views::provenance::{Doubt, Proof, StatementDigest, StatementRanges};

/// A difference from the stored digest counts only if this many further runs of the folds all reproduce it. Otherwise
/// it may be chance, as when a value depends on the order of a `HashMap`.
const RUNS_TO_DIFFER: usize = 24;

/// Keeps the digest of the statements that are in the database, and starts the check of that digest.
#[derive(Default)]
pub(super) struct Audit {
    digest: StatementRanges,
    /// The offset up to which `digest` covers the events.
    upto: Offset,
    /// Which executable is known to produce all statements in `digest`:
    /// - `Some(hash)`: the one with this hash.
    /// - `Some(0)`: no single one is known to, as when several have written.
    /// - `None`: the digest has only just begun, so the next executable that writes will be the one.
    build: Option<u64>,
    /// Receives the result of the running check: true if the check has found a difference.
    check_result: Option<oneshot::Receiver<bool>>,
    /// True if another node has written since the check began. The check does not cover that node's statements.
    has_other_writer: bool,
}

/// What the proof of a transaction says about the table's statements.
pub(super) struct AuditedStatements {
    pub(super) digest: StatementRanges,
    /// The hash of the executable that makes all of these statements; zero if no such executable is known.
    pub(super) build: Option<u64>,
}

impl Audit {
    /// Continues with the digest in the `proof` of a database at `position`. If there is no usable digest, a new one
    /// begins at that position.
    pub(super) fn move_to(&mut self, position: Offset, proof: Option<&Proof>) {
        // Use the proof's digest only if the proof is up to date. It is behind the position if a release that stores no
        // proofs has written rows since, and its digest then lacks those statements.
        if let Some(proof) = proof
            && proof.offset >= position.0
            && let Some(whole) = proof.statements
        {
            self.digest = StatementRanges::of(whole, &proof.statement_ranges);
            self.upto = Offset(proof.offset);
            self.build = proof.build;
        } else {
            self.digest = StatementRanges::of(StatementDigest::empty(position), &[]);
            self.upto = position;
            self.build = None;
        }
    }

    /// Records that another node has written, and has stored `proof`.
    ///
    /// If that node has other folds, this removes the digest from `proof`, so that a new digest begins. Nothing needs
    /// to be reported here: nodes with other folds share a table only if the change was accepted.
    pub(super) fn follow(&mut self, proof: &mut Proof, table: &TableState) {
        self.has_other_writer = true;
        if !table.provenance.has_folds_of(proof) {
            proof.statements = None;
        }
    }

    /// Runs the check for a table that is not resumed yet, and gives up when the host's clock shows `until`. If the
    /// statements are the same, notes in `proof` that this executable makes them.
    pub(super) async fn at_start(
        &mut self,
        position: Offset,
        proof: &mut Proof,
        table: &Arc<TableState>,
        commands: &Arc<Commands>,
        until: Duration,
    ) -> Option<Doubt> {
        let host = &*commands.node.host;
        self.move_to(position, Some(proof));
        let check = self.check(table, commands)?;

        let (sender, result) = oneshot::channel();
        let run = async move { drop(sender.send(check.difference().await)) };
        let _task = AbortOnDrop(host.spawn_behind("refold", Box::pin(run)));
        let Ok(Ok(Ok(difference))) = timeout(host, until.saturating_sub(host.now()), result).await
        else {
            return None;
        };
        if difference.is_none() {
            proof.build = host.executable_hash();
            table.require_position(position.next());
        }
        difference.map(|difference| Doubt::OtherStatements { difference })
    }

    /// Starts the check in the background, unless the start has completed it.
    ///
    /// A table with dead letters (failed effects) is not checked. Its digest lacks the statements of those effects, and
    /// of the effects that wait behind them.
    pub(super) fn start(
        &mut self,
        table: &Arc<TableState>,
        commands: &Arc<Commands>,
    ) -> Option<AbortOnDrop> {
        if table.dead_letters().complete_upto().is_some() {
            return None;
        }
        let check = self.check(table, commands)?;
        let (sender, receiver) = oneshot::channel();
        self.check_result = Some(receiver);
        Some(AbortOnDrop(commands.node.host.spawn_behind("refold", Box::pin(check.run(sender)))))
    }

    /// The check of the digest, if some of the stored statements came from another executable.
    fn check(&self, table: &Arc<TableState>, commands: &Arc<Commands>) -> Option<Check> {
        let is_inherited = self.build? != commands.node.host.executable_hash()?;
        is_inherited.then(|| Check {
            table: table.clone(),
            commands: commands.clone(),
            stored: self.digest.clone(),
            upto: self.upto,
        })
    }

    /// Returns the digest with the statements of `transaction` added. `own_build` is the hash of this executable.
    ///
    /// This also collects the result of a finished background check. If that check has found a difference, the digest
    /// begins anew, and only the table's provenance still knows of the difference. So call this first and build the
    /// proof afterwards.
    pub(super) fn statements_with(
        &mut self,
        transaction: &Transaction<'_>,
        own_build: Option<u64>,
    ) -> AuditedStatements {
        let result = self.check_result.as_mut().and_then(|receiver| receiver.try_recv().ok());
        if let Some(differs) = result {
            if differs {
                // Begin a new digest, so that the same change is not reported again. The proof keeps the lack.
                self.move_to(self.upto, None);
            } else if !self.has_other_writer {
                self.build = own_build;
            }
        }

        // Work on a copy of the digest, since the transaction may still fail.
        let mut digest = self.digest.clone();
        let mut newest_effect = self.upto;
        for (step, statement) in transaction.steps.iter().zip(&transaction.statements) {
            if step.effect > newest_effect {
                digest.begin(newest_effect);
                newest_effect = step.effect;
            }
            digest.add(step.effect, step.index, statement);
        }

        let makes_all_statements = self.build.is_none() || self.build == own_build;
        let build = if makes_all_statements { own_build } else { Some(0) };
        AuditedStatements { digest, build }
    }
}

/// The background task that folds the history again, and compares the statements with a stored digest.
struct Check {
    table: Arc<TableState>,
    commands: Arc<Commands>,
    /// The digest that the database had when the check began.
    stored: StatementRanges,
    /// The offset up to which `stored` covers the events.
    upto: Offset,
}

impl Check {
    /// Runs the check. On a difference, marks the table as incomplete and then sends true to `result`.
    ///
    /// The folds occupy the thread between two awaits, so this must run on a thread of its own.
    async fn run(self, result: oneshot::Sender<bool>) {
        match self.difference().await {
            Ok(difference) => {
                let provenance = &self.table.provenance;
                if let Some(key) =
                    difference.map(|difference| Doubt::OtherStatements { difference }.key())
                    && !provenance.accepts(&key)
                {
                    provenance.set_lacks(format!(
                        "the rows of this executable: {key}; restart the node to rebuild it"
                    ));
                }
                let _ = result.send(difference.is_some());
                // Make the next batch commit even if it changes no rows, so that it stores the result in the proof.
                self.table.require_position(self.table.stored().next());
            }
            Err(error) => {
                tracing::warn!(table = self.table.definition.name,
                    %error,
                    "cannot check the statements of a table; the next start tries again"
                );
            }
        }
    }

    /// Returns a number that identifies how this executable's statements differ from the stored ones. `None` if the
    /// statements are the same, or cannot be compared.
    async fn difference(&self) -> Result<Option<u64>, Fault> {
        let journal = &*self.commands.node.journal;
        let definition = &self.table.definition;
        let discarded = BTreeSet::from_iter(Request::discarded(journal, definition).await?);
        let runs = 1;
        let Some(refolded) = self.refold(&discarded, runs).await? else { return Ok(None) };
        if refolded == self.stored {
            return Ok(None);
        }

        // The check skips forgotten and discarded events, but the rows may include them. (A rebuild stores a discarded
        // event if it no longer fails.) So the digests can differ although the folds are unchanged.
        //
        // Each digest is divided into ranges of offsets, which are compared one by one. A differing range therefore
        // counts only if both digests come from the same events there, or if the check cannot have skipped any.
        let stored = self.stored.digests();
        let refolded = refolded.digests();
        let mut differing = Vec::new();
        for index in (0..stored.len()).filter(|&index| stored[index] != refolded[index]) {
            let upto = stored.get(index + 1).map_or(self.upto, |next| Offset(next.after));
            let range = (Offset(stored[index].after), upto);
            let has_same_events = refolded[index].places == stored[index].places;
            if has_same_events
                || (discarded.is_empty()
                    && !self.table.provenance.has_forgotten(journal, range).await?)
            {
                differing.push(index);
            }
        }
        if differing.is_empty() {
            return Ok(None);
        }

        // Only the differences that many further runs reproduce are reported.
        let Some(repeated) = self.refold(&discarded, RUNS_TO_DIFFER).await? else {
            return Ok(None);
        };
        differing.retain(|&index| repeated.digests()[index] == refolded[index]);
        let difference_in =
            |index: usize| refolded[index].statements.wrapping_sub(stored[index].statements);
        Ok(differing.into_iter().map(difference_in).reduce(u64::wrapping_add))
    }

    /// Computes the digest of this executable's statements from the history, without the `discarded` effects.
    ///
    /// Each page is folded `runs` times. Returns `None` if two runs make different statements.
    async fn refold(
        &self,
        discarded: &BTreeSet<Offset>,
        runs: usize,
    ) -> Result<Option<StatementRanges>, Fault> {
        let node = &self.commands.node;
        let definition = &self.table.definition;
        let work = node.supervisor.work(WorkKind::Task, &format!("refolding {}", definition.name));
        let filter = Filter::Names(definition.events);

        let mut after = Offset(self.stored.whole().after);
        let mut digest = self.stored.emptied();
        while after < self.upto {
            let page = self.commands.releases.page(&*node.journal, after, &filter, PAGE).await?;
            let digest_with_page = || {
                let mut extended = digest.clone();
                // The supervisor counts the attempt, in case a fold ends the process.
                let _attempt =
                    work.begin(after.0).map_err(|why| Fault::internal(why.to_string()))?;
                self.add_statements(&mut extended, &page.events, discarded);
                Ok::<_, Fault>(extended)
            };

            let first_run = digest_with_page()?;
            for _ in 1..runs {
                if digest_with_page()? != first_run {
                    return Ok(None);
                }
            }
            digest = first_run;
            after = page.upto;
            yield_now().await;
        }
        Ok(Some(digest))
    }

    /// Folds `events`, and adds their statements to `digest`. Skips the events that are beyond the stored digest, are
    /// discarded, or fail.
    fn add_statements(
        &self,
        digest: &mut StatementRanges,
        events: &[RecordedEvent],
        discarded: &BTreeSet<Offset>,
    ) {
        for event in events {
            let offset = event.meta.position.offset;
            if offset <= self.upto
                && !discarded.contains(&offset)
                && let Ok(rows) = fold_unsupervised(&self.table.definition, event)
            {
                for statement in rows.statements() {
                    digest.add(offset, event.meta.index, statement);
                }
            }
        }
    }
}
