//! Reads the former states of the aggregates that the program serves, as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use catga_host::BoxFuture;
use catga_monitor::ScanBudget;
use catga_operator_api::history::Origins;
use catga_runtime::{At, Node, PastState, StateError};
use catga_vocabulary::{Aggregate, Fault, StreamName};
use serde::Serialize;
use serde_json::Value;

use super::Rejection;
use super::origins::origins_of;

/// The aggregates whose states operators may see, by category.
#[derive(Default)]
pub(crate) struct Aggregates(BTreeMap<&'static str, Box<dyn StateReader>>);

impl Aggregates {
    pub(crate) fn add<A: Aggregate + Serialize>(&mut self) {
        self.0.insert(A::CATEGORY, Box::new(SerializedState::<A>(PhantomData)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn categories(&self) -> impl Iterator<Item = &'static str> {
        self.0.keys().copied()
    }

    pub(super) fn get(&self, category: &str) -> Result<&dyn StateReader, Rejection> {
        self.0.get(category).map(|aggregate| &**aggregate).ok_or_else(|| {
            let known: Vec<_> = self.0.keys().copied().collect();
            Rejection::Missing(format!(
                "the states of `{category}` are not served: the program names aggregates with \
                 `Routes::history`, and has named {}",
                if known.is_empty() { "none".to_owned() } else { known.join(", ") }
            ))
        })
    }
}

impl fmt::Debug for Aggregates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// The state before a change, if there is one, and the state after it.
pub(super) type StatePair = (Option<PastState<Value>>, PastState<Value>);

/// Reads former states of one aggregate as JSON.
pub(super) trait StateReader: Send + Sync {
    fn at(
        &self,
        node: &Node,
        stream: StreamName,
        at: At,
    ) -> BoxFuture<'static, Result<PastState<Value>, StateError>>;

    fn last_change(
        &self,
        node: &Node,
        stream: StreamName,
    ) -> BoxFuture<'static, Result<StatePair, StateError>>;

    fn origins(
        &self,
        node: Node,
        stream: StreamName,
        version: u64,
        budget: ScanBudget,
    ) -> BoxFuture<'static, Result<Origins, StateError>>;
}

struct SerializedState<A>(PhantomData<fn() -> A>);

impl<A: Aggregate + Serialize> StateReader for SerializedState<A> {
    fn at(
        &self,
        node: &Node,
        stream: StreamName,
        at: At,
    ) -> BoxFuture<'static, Result<PastState<Value>, StateError>> {
        let history = node.state_named::<A>(stream).all_tenants();
        Box::pin(async move { past_json(history.at(at).await?) })
    }

    fn last_change(
        &self,
        node: &Node,
        stream: StreamName,
    ) -> BoxFuture<'static, Result<StatePair, StateError>> {
        let history = node.state_named::<A>(stream).all_tenants();
        Box::pin(async move {
            let (before, after) = history.last_change().await?;
            Ok((before.map(past_json).transpose()?, past_json(after)?))
        })
    }

    fn origins(
        &self,
        node: Node,
        stream: StreamName,
        version: u64,
        budget: ScanBudget,
    ) -> BoxFuture<'static, Result<Origins, StateError>> {
        Box::pin(origins_of::<A>(node, stream, version, budget))
    }
}

fn past_json<A: Aggregate + Serialize>(past: PastState<A>) -> Result<PastState<Value>, StateError> {
    let state = state_json(&past.state)?;
    Ok(past.map(|_| state))
}

pub(super) fn state_json<A: Aggregate + Serialize>(state: &A) -> Result<Value, Fault> {
    super::state_json::to_json(state).map_err(|error| {
        let category = A::CATEGORY;
        Fault::internal(format!("the state of `{category}` cannot be written as JSON: {error}"))
    })
}
