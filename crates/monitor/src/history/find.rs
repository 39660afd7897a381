//! Finds what an id stands for.

use catga_core::sorted::VecSet;
use catga_core::{Fault, MessageId, Offset, Position, SessionId, StreamName};
use catga_journal::{EffectSearch, Filter, Search};
use catga_runtime::{Node, SagaFilter, SagaState, Trails};
use serde::Serialize;

use super::cause_tree::NamedSaga;
use super::streams::{PAGE, StreamHead, recent_streams};
use crate::ScanBudget;

/// The most sagas with one key that are returned.
const SAGAS_MAX: usize = 20;

/// All that an id stands for.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaFoundIds))]
#[non_exhaustive]
pub struct FoundIds {
    /// The streams with this name or this key.
    pub streams: Vec<StreamHead>,
    /// The sagas with this key.
    pub sagas: Vec<NamedSaga>,
    /// The position of the effect with this message id, or the id itself if it is a position.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub position: Option<String>,
    /// The last event with this correlation id.
    #[cfg_attr(feature = "schemas", schema(required))]
    pub correlated: Option<StreamHead>,
    /// False if the time ran out. The id then stands for at least these.
    pub complete: bool,
}

/// Looks `id` up as a stream, the key of a stream or a saga, a position, a message id and a correlation id.
/// `categories` are tried besides those that the program declares or has used lately. Blanks around `id` are ignored
/// if nothing has them.
///
/// # Errors
/// When the journal cannot be read.
pub async fn find_id(
    node: &Node,
    id: &str,
    categories: Vec<String>,
    budget: &ScanBudget,
) -> Result<FoundIds, Fault> {
    let mut found = FoundIds { complete: true, ..FoundIds::default() };
    found.add_streams(node, id, categories.clone(), &budget.part(8)).await?;
    found.add_message(node, id, &budget.part(2)).await?;
    found.add_sagas(node, id, None, &budget.part(3)).await?;
    found.add_correlated(node, id, &budget.part(2)).await?;
    found.add_sagas(node, id, Some(SagaState::Ended), budget).await?;
    // Findings name a saga as `COMMAND/KEY`.
    if found.sagas.is_empty() && found.streams.is_empty() && id.contains('/') {
        let name = StreamName::from_stored(id);
        found.add_sagas(node, &name.key(), None, budget).await?;
        found.sagas.retain(|saga| saga.command == name.category());
    }
    // A key such as `17-2-5` reads as a position too.
    let is_other =
        !found.streams.is_empty() || !found.sagas.is_empty() || found.correlated.is_some();
    // The id of an event is its position and its index.
    let of_event = || id.rsplit_once('.').filter(|(_, index)| index.parse::<u32>().is_ok());
    let position = id.parse::<Position>().ok().or_else(|| of_event()?.0.parse().ok());
    let position = position.filter(|it| !is_other || it.incarnation == node.position().incarnation);
    found.position = found.position.or(position.map(|it| it.to_string()));
    if !is_other && found.position.is_none() && id.trim() != id {
        return Box::pin(find_id(node, id.trim(), categories, budget)).await;
    }
    Ok(found)
}

fn message_id(text: &str) -> Option<MessageId> {
    let (session, sequence) = text.split_once('.')?;
    Some(MessageId::new(SessionId(session.parse().ok()?), sequence.parse().ok()?))
}

impl FoundIds {
    async fn add_streams(
        &mut self,
        node: &Node,
        id: &str,
        mut categories: Vec<String>,
        budget: &ScanBudget,
    ) -> Result<(), Fault> {
        categories.extend(recent_streams(node, None, budget).await?.categories);
        let mut names = Vec::new();
        for (category, key) in
            categories.iter().map(|it| (it.as_str(), id)).chain(id.split_once('/'))
        {
            names.extend(StreamName::readings(category, key));
            // A UUID is stored in lower case.
            names.extend(
                (key.len() == 36).then(|| StreamName::new(category, &key.to_ascii_lowercase())),
            );
        }
        for name in &VecSet::from_iter(names) {
            let last = Trails(node).journal().stream_page_before(name, Offset(u64::MAX), 1).await?;
            self.streams.extend(last.events.first().map(StreamHead::from));
        }
        Ok(())
    }

    async fn add_message(
        &mut self,
        node: &Node,
        id: &str,
        budget: &ScanBudget,
    ) -> Result<(), Fault> {
        let (Some(id), applied) = (message_id(id), node.position()) else { return Ok(()) };
        // The id of a session is the offset at which it was opened.
        let mut search = EffectSearch::between(Offset(id.session.0), applied.offset);
        search.is_back = true;
        search.ids.insert(id);
        while !search.is_done() && !self.is_cut_off(budget) {
            if let Some(effect) = Trails(node).journal().find_effect(&mut search).await? {
                self.position = Some(Position { offset: effect.offset, ..applied }.to_string());
                break;
            }
        }
        Ok(())
    }

    async fn add_sagas(
        &mut self,
        node: &Node,
        key: &str,
        state: Option<SagaState>,
        budget: &ScanBudget,
    ) -> Result<(), Fault> {
        let (mut filter, mut next) = (SagaFilter::default(), Some(String::new()));
        (filter.state, filter.key) = (state, key.to_owned());
        while let Some(from) = next.filter(|_| !self.is_cut_off(budget)) {
            let page = node.sagas().find(&filter, &from, 1000, &|| budget.is_spent()).await?;
            for saga in page.items.into_iter().map(|it| it.summary).filter(|it| it.key == key) {
                let saga =
                    NamedSaga { command: saga.command, key: saga.key, principal: saga.principal };
                if self.sagas.len() < SAGAS_MAX && !self.sagas.contains(&saga) {
                    self.sagas.push(saga);
                }
            }
            next = page.next;
        }
        Ok(())
    }

    async fn add_correlated(
        &mut self,
        node: &Node,
        id: &str,
        budget: &ScanBudget,
    ) -> Result<(), Fault> {
        let (journal, mut search) = (Trails(node).journal(), Search::default());
        search.correlation = Some(id.into());
        let mut before = journal.applied().get().next();
        while before > Offset(1) && self.correlated.is_none() && !self.is_cut_off(budget) {
            let skipped = journal.skip_before(before, &search);
            if skipped < before {
                before = skipped;
                continue;
            }
            let page = journal.page_before(before, &Filter::All, PAGE).await?;
            let event = page.events.iter().find(|it| it.meta.correlation == search.correlation);
            (self.correlated, before) = (event.map(StreamHead::from), page.upto);
        }
        Ok(())
    }

    /// True if a search that has not ended must stop.
    fn is_cut_off(&mut self, budget: &ScanBudget) -> bool {
        let is_spent = budget.is_spent();
        self.complete &= !is_spent;
        is_spent
    }
}
