//! Proves which journal and which folds a projection or a table came from, and knows what it lacks.

mod forgotten;
#[cfg(test)]
mod fuzz;
mod proof;

use std::sync::OnceLock;

use catga_core::{
    EventVisitor, Fault, Offset, Projection, RecordedEvent, Stream, StreamEvent, StreamPlace,
    TableProjection,
};
use catga_journal::{Filter, Journal};

use self::forgotten::ForgottenEvents;
pub(crate) use self::proof::Proof;
use crate::Finding;
use crate::base::race::yield_now;
use crate::base::stamp::stamp;

/// The most events of one read from the journal.
const PAGE: usize = 1024;

/// The provenance of one view on this node.
#[derive(Debug)]
pub(crate) struct Provenance {
    /// `projection` or `table`.
    kind: &'static str,
    name: &'static str,
    version: u32,
    events: &'static [&'static str],
    folds_hash: u64,
    /// None if the view is complete without forgotten events.
    forgotten: Option<ForgottenEvents>,
    /// What the view lacks. It is stored in the proof, so it lasts until the view is rebuilt.
    lacks: OnceLock<String>,
    /// Why a rebuild might give another state than the one that this process has taken over.
    doubt: OnceLock<String>,
}

/// Where a stored view came from.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// From this journal and these folds. So is a view of a release that stored no proof.
    Same,
    /// From effects that the journal does not have.
    OtherJournal,
    /// From folds that took other events, of which the journal has one with this name.
    OtherEvents(String),
    /// From folds with another source, or from folds that took other events, which may be among the forgotten ones.
    OtherFolds,
}

/// Collects the categories of the streams that a view folds.
#[derive(Default)]
struct Categories(Vec<&'static str>);

impl EventVisitor for Categories {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        if !self.0.contains(&E::Stream::CATEGORY) {
            self.0.push(E::Stream::CATEGORY);
        }
    }
}

impl Provenance {
    pub(crate) fn of_projection<P: Projection>() -> Self {
        let mut categories = Categories::default();
        P::visit_events(&mut categories);
        let needed = P::NEEDS_FORGOTTEN.then_some(categories);
        Self::new(("projection", P::NAME, P::VERSION), (P::EVENTS, P::FOLDS_HASH), needed)
    }

    pub(crate) fn of_table<T: TableProjection>() -> Self {
        let mut categories = Categories::default();
        T::visit_events(&mut categories);
        let needed = T::NEEDS_FORGOTTEN.then_some(categories);
        Self::new(("table", T::NAME, T::VERSION), (T::EVENTS, T::FOLDS_HASH), needed)
    }

    fn new(
        (kind, name, version): (&'static str, &'static str, u32),
        (events, folds_hash): (&'static [&'static str], u64),
        needed: Option<Categories>,
    ) -> Self {
        let forgotten = needed.map(|categories| ForgottenEvents::of(&categories.0));
        let (lacks, doubt) = (OnceLock::new(), OnceLock::new());
        Self { kind, name, version, events, folds_hash, forgotten, lacks, doubt }
    }

    /// The proof of the view when it is folded up to `offset`.
    pub(crate) async fn proof(&self, journal: &dyn Journal, offset: Offset) -> Proof {
        Proof {
            incarnation: journal.incarnation(),
            offset: offset.0,
            stamp: stamp(journal, offset).await,
            version: self.version,
            events: self.events.iter().map(|&name| name.to_owned()).collect(),
            folds_hash: self.folds_hash,
            lacks: self.lacks.get().cloned(),
            dead_letters_at: 0,
        }
    }

    /// True if `proof` describes these folds.
    pub(crate) fn has_folds_of(&self, proof: &Proof) -> bool {
        proof.folds_hash == self.folds_hash && proof.events == self.events
    }

    /// Finds the origin of a view that is stored up to `offset`. The journal must have applied everything that was
    /// committed when the view was read.
    pub(crate) async fn origin(
        &self,
        journal: &dyn Journal,
        offset: Offset,
        proof: Option<&Proof>,
    ) -> Origin {
        if !Proof::fits(proof, journal, offset).await {
            return Origin::OtherJournal;
        }
        let Some(proof) = proof.filter(|proof| !self.has_folds_of(proof)) else {
            return Origin::Same;
        };
        let removed =
            proof.events.iter().map(String::as_str).filter(|name| !self.events.contains(name));
        let differing: Vec<_> = self.added_since(proof).chain(removed).collect();
        let range = (Offset::ZERO, offset);
        let differs = |event: &RecordedEvent| differing.contains(&&*event.name);
        match self.first_named(journal, range, &differing).await {
            Ok(Some(name)) => Origin::OtherEvents(name),
            // Reads leave out forgotten events. A compacted one has no name, so this is only a doubt.
            Ok(None)
                if !differing.is_empty()
                    && self.needs_forgotten(journal, range, &differs).await != Ok(false) =>
            {
                Origin::OtherFolds
            }
            // A fold for a new event changes the hash too, and nothing that is stored.
            Ok(None) if !differing.is_empty() || proof.folds_hash == self.folds_hash => {
                Origin::Same
            }
            Ok(None) | Err(_) => Origin::OtherFolds,
        }
    }

    /// Takes over what the stored view is known to lack.
    pub(crate) fn adopt(&self, proof: &Proof) {
        if let (Some(lacks), Some(_)) = (&proof.lacks, &self.forgotten) {
            self.set_lacks(lacks.clone());
        }
    }

    /// Checks the `range` that another node has folded into shared rows: its release may skip events of this one.
    pub(crate) async fn check_writer(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        proof: &Proof,
    ) -> Result<(), Fault> {
        let added: Vec<_> = self.added_since(proof).collect();
        if let Some(name) = self.first_named(journal, range, &added).await? {
            self.set_lacks(format!(
                "events `{name}`, which another release has skipped; raise its version"
            ));
        }
        Ok(())
    }

    /// True if the view needs an event in `range` that is forgotten. `wants` selects its events.
    pub(crate) async fn needs_forgotten(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        wants: &(dyn Fn(&RecordedEvent) -> bool + Sync),
    ) -> Result<bool, Fault> {
        match &self.forgotten {
            Some(forgotten) => forgotten.any(journal, range, wants).await,
            None => Ok(false),
        }
    }

    /// Notes if the page `range`, which was just read, lacks a forgotten event.
    pub(crate) async fn check_page(
        &self,
        journal: &dyn Journal,
        range: (Offset, Offset),
        wants: &(dyn Fn(&RecordedEvent) -> bool + Sync),
    ) -> Result<(), Fault> {
        if self.lacks.get().is_none() && self.needs_forgotten(journal, range, wants).await? {
            self.set_lacks(
                "events that were forgotten before it folded them; copy it from a node that has it complete, or \
                 write `needs_forgotten = false` if `events check --without-ended` finds no difference"
                    .to_owned(),
            );
        }
        Ok(())
    }

    pub(crate) fn set_lacks(&self, what: String) {
        if self.lacks.get().is_none() {
            tracing::warn!(kind = self.kind, name = self.name, "the view lacks {what}");
        }
        // The first reason is kept.
        let _ = self.lacks.set(what);
    }

    pub(crate) fn set_doubt(&self, why: String) {
        tracing::warn!(kind = self.kind, name = self.name, "the view may be wrong: {why}");
        let _ = self.doubt.set(why);
    }

    pub(crate) fn findings(&self) -> impl Iterator<Item = Finding> {
        let Self { kind, name, .. } = *self;
        let lacks = self.lacks.get().map(|what| ("view-incomplete", format!("lacks {what}")));
        let doubt = self.doubt.get().map(|why| ("view-unproven", format!("may be wrong: {why}")));
        lacks.into_iter().chain(doubt).map(move |(code, text)| {
            Finding::new(code, format!("{kind} `{name}` {text}")).with(kind, name)
        })
    }

    /// The events that these folds take, and those of `proof` did not.
    fn added_since<'a>(&self, proof: &'a Proof) -> impl Iterator<Item = &'a str> {
        let events: &'a [&'a str] = self.events;
        events.iter().copied().filter(|name| !proof.events.iter().any(|it| it == name))
    }

    /// The name of the first event in `(after, upto]` that has one of `names`.
    async fn first_named(
        &self,
        journal: &dyn Journal,
        (mut after, upto): (Offset, Offset),
        names: &[&str],
    ) -> Result<Option<String>, Fault> {
        let are_own = names.iter().all(|name| self.events.contains(name));
        let filter = if are_own { Filter::Names(self.events) } else { Filter::All };
        while after < upto && !names.is_empty() {
            let page = journal.page(after, &filter, PAGE).await?;
            let mut events = page.events.iter().take_while(|it| it.meta.position.offset <= upto);
            if let Some(event) = events.find(|event| names.contains(&&*event.name)) {
                return Ok(Some(event.name.to_string()));
            }
            if page.upto <= after {
                break;
            }
            after = page.upto;
            yield_now().await;
        }
        Ok(None)
    }
}
