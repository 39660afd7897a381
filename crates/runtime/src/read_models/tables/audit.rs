//! Checks that the folds of a new executable make the same statements that a table has already stored.
//!
//! A hash of the folds' source code misses some changes, such as an edit to a function that a fold calls. So each
//! transaction adds its statements to a digest. The digest is stored in the table's *proof*, the record of which
//! journal and which code produced the rows. When another executable starts, it computes the digest again
//! from the history, without the database. The start waits for that, and a difference makes it rebuild the table.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_host::{AbortOnDrop, timeout};
use catga_journal::Filter;
use catga_vocabulary::{Fault, Offset, RecordedEvent};
use tokio::sync::oneshot;

use super::fold_runner::fold_unsupervised;
use super::projector::PAGE;
use super::requests::Request;
use super::transaction::Transaction;
use super::{PROGRESS_INTERVAL, TableState};
use crate::base::race::yield_now;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::read_models::provenance::{Doubt, Proof, StatementDigest, StatementRanges};

/// A difference from the stored digest counts only if this many further runs of the folds all reproduce it. Otherwise
/// it may be chance, as when a value depends on the order of a `HashMap`.
const RUNS_TO_DIFFER: usize = 24;

/// Keeps the digest of the statements that are in the database, and checks that digest at the start.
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

    /// Removes the digest from the `proof` of another node that has other folds, so that a new digest begins. Nothing
    /// needs to be reported here: nodes with other folds share a table only if the change was accepted.
    pub(super) fn follow(proof: &mut Proof, table: &TableState) {
        if !table.provenance.has_folds_of(proof) {
            proof.statements = None;
        }
    }

    /// Runs the check for a table that is not resumed yet. If the statements are the same, notes in `proof` that this
    /// executable makes them.
    pub(super) async fn at_start(
        &mut self,
        position: Offset,
        proof: &mut Proof,
        table: &Arc<TableState>,
        commands: &Arc<Commands>,
    ) -> Option<Doubt> {
        let host = &*commands.node.host;
        self.move_to(position, Some(proof));
        let check = self.check(table, commands)?;

        let name = table.definition.name;
        let (sender, mut result) = oneshot::channel();
        // The folds occupy their thread between two awaits.
        let run = async move { drop(sender.send(check.difference().await)) };
        let _task = AbortOnDrop(host.spawn_thread("refold", Box::pin(run)));
        let checked = loop {
            if let Ok(checked) = timeout(host, PROGRESS_INTERVAL, &mut result).await {
                break checked.ok()?;
            }
            tracing::info!(
                table = name,
                "checking the statements of a table before the node is ready"
            );
        };
        let difference = match checked {
            Ok(difference) => difference,
            Err(error) => {
                tracing::warn!(table = name, %error, "cannot check the statements of a table; the next start tries again");
                return None;
            }
        };

        if difference.is_none() {
            proof.build = host.executable_hash();
            table.require_position(position.next());
        }
        difference.map(|difference| Doubt::OtherStatements { difference })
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
    pub(super) fn statements_with(
        &self,
        transaction: &Transaction<'_>,
        own_build: Option<u64>,
    ) -> AuditedStatements {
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

/// The task that folds the history again, and compares the statements with a stored digest.
struct Check {
    table: Arc<TableState>,
    commands: Arc<Commands>,
    /// The digest that the database had when the check began.
    stored: StatementRanges,
    /// The offset up to which `stored` covers the events.
    upto: Offset,
}

impl Check {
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
