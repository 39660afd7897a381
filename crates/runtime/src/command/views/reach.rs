//! Works out which views each service can reach, while the node is built.
//!
//! A service reaches its own views, and the views of every service that it can ask through a client. The service's
//! *guard* covers all these views: `Tx::require` conflicts if any of them had not yet folded an event with the required
//! tag. For example, if `Orders` queries `Stock`, the guard of `Orders` also covers the views of `Stock`. A service
//! that has a `NodeHandle` can send any message, so its guard covers all views.

use std::any::TypeId;
use std::collections::HashMap;
use std::mem::take;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use catga_core::ViewSet;
use catga_journal::Watermark;

use super::Views;
use super::all_views::{AllViews, Completeness, Gaps, TableGaps, TagSource, bit};
use super::guard::GuardedViews;
use super::tags::DeclaredTags;

/// Collects the views and the clients of each service.
///
/// The builder calls the `add_` methods while it constructs a service, and then [`take_views`](Self::take_views). After
/// the last service it calls [`link`](Self::link).
#[derive(Debug, Default)]
pub(crate) struct ViewReach {
    /// The views that have been added so far.
    added: AllViews,
    /// Shared with the guard of each service. `link` fills it from `added`.
    all: Arc<OnceLock<AllViews>>,
    /// The services that are already built.
    services: Vec<BuiltService>,
    /// The views of the service under construction.
    own: Vec<Arc<Watermark>>,
    /// True if one of those is a projection.
    pub(crate) has_projection: bool,
    /// The messages that the service under construction can send.
    asks: Vec<TypeId>,
    /// True if the service under construction can send any message.
    asks_anything: AtomicBool,
}

/// A service whose guard `link` may still extend.
#[derive(Debug)]
struct BuiltService {
    guarded: Arc<GuardedViews>,
    /// The messages that the clients of the service can send.
    asks: Vec<TypeId>,
}

impl ViewReach {
    /// Gives a view to the service under construction. Returns the view's bit, which each read of the view must add to
    /// the set of views that the handler has read.
    pub(crate) fn add_view(&mut self, folded: &Arc<Watermark>) -> ViewSet {
        index_or_push(&mut self.own, folded);
        let number = index_or_push(&mut self.added.numbered, folded);
        ViewSet(bit(number))
    }

    /// As [`add_view`](Self::add_view), for a table.
    pub(crate) fn add_table(&mut self, folded: &Arc<Watermark>, gaps: Arc<dyn Gaps>) -> ViewSet {
        let table = self.add_view(folded);
        self.added.tables.push(TableGaps { table, gaps });
        table
    }

    /// Notes that a service of the node reads a deferred table: a table that commands do not wait for.
    pub(crate) fn add_deferred_table(&mut self) {
        self.added.has_deferred_table = true;
    }

    /// Notes that `view` stands for the `States` of the aggregate `category`. As with a deferred table, commands do not
    /// wait for that view.
    pub(crate) fn add_states(&mut self, view: ViewSet, category: &'static str) {
        self.added.states.push((view, category));
        self.add_deferred_table();
    }

    /// Notes how to tell that `view` is incomplete: `lacks` is set once the view is known to lack events that the
    /// journal has forgotten.
    pub(crate) fn add_completeness(&mut self, view: ViewSet, lacks: Arc<OnceLock<String>>) {
        self.added.completeness.push(Completeness { view, lacks });
    }

    /// Notes the tags of a `view`. Without a view, they are the tags of an aggregate.
    pub(crate) fn add_tags(&mut self, view: Option<ViewSet>, tags: DeclaredTags) {
        self.added.tags.push(TagSource { view, tags });
    }

    /// Notes that the service under construction can send `messages`.
    pub(crate) fn add_client(&mut self, messages: impl Iterator<Item = TypeId>) {
        self.asks.extend(messages);
    }

    /// Notes that the service under construction can send any message.
    pub(crate) fn add_node_handle(&self) {
        self.asks_anything.store(true, Ordering::Relaxed);
    }

    /// Completes the service under construction, and returns its views. Later calls describe the next service.
    pub(crate) fn take_views(&mut self) -> Views {
        let own = take(&mut self.own);
        let asks_anything = take(self.asks_anything.get_mut());
        let covered = if asks_anything {
            // All bits that stand for views.
            !ViewSet::STOPPED.0
        } else {
            let numbered = &mut self.added.numbered;
            own.iter().fold(0, |set, folded| set | bit(index_or_push(numbered, folded)))
        };

        let guarded = Arc::new(GuardedViews { covered: covered.into(), all: self.all.clone() });
        self.services.push(BuiltService { guarded: guarded.clone(), asks: take(&mut self.asks) });
        Views { own: own.into(), has_projection: take(&mut self.has_projection), guarded }
    }

    /// Extends the guard of each service by the views of the services that it can ask, once all services are built.
    ///
    /// `by_message` maps each message type to the views of the service that handles it.
    pub(crate) fn link(&self, by_message: &HashMap<TypeId, Views>) {
        let _ = self.all.set(self.added.clone());

        // An asked service may in turn ask others, so the passes repeat until no guard grows.
        let mut has_grown = true;
        while has_grown {
            has_grown = false;
            for BuiltService { guarded, asks } in &self.services {
                for asked in asks.iter().filter_map(|message| by_message.get(message)) {
                    let of_asked = asked.guarded.covered.load(Ordering::Relaxed);
                    let before = guarded.covered.fetch_or(of_asked, Ordering::Relaxed);
                    has_grown |= of_asked & !before != 0;
                }
            }
        }
    }
}

/// Returns the index of `folded` in `list`, after adding it if it is missing.
fn index_or_push(list: &mut Vec<Arc<Watermark>>, folded: &Arc<Watermark>) -> usize {
    list.iter().position(|known| Arc::ptr_eq(known, folded)).unwrap_or_else(|| {
        list.push(folded.clone());
        list.len() - 1
    })
}

#[cfg(test)]
mod tests {
    use catga_core::Offset;

    use super::*;

    #[test]
    fn guard_covers_services_that_are_asked_indirectly_and_no_quarantined_view() {
        let view_at = |offset| Arc::new(Watermark::new(Offset(offset)));
        let far_view = view_at(3);
        let unrelated_view = view_at(1);
        let own_view = view_at(7);
        let near_query = TypeId::of::<u8>();
        let far_query = TypeId::of::<u16>();

        // `asking` can query `near`, which has no view and can query `far`.
        let mut reach = ViewReach::default();
        let mut service = |view: Option<&Arc<Watermark>>, asks: Option<TypeId>| {
            if let Some(view) = view {
                reach.add_view(view);
            }
            reach.add_client(asks.into_iter());
            reach.take_views()
        };
        let asking = service(Some(&own_view), Some(near_query));
        let near = service(None, Some(far_query));
        service(Some(&unrelated_view), None);
        let far = service(Some(&far_view), None);
        reach.link(&HashMap::from([(near_query, near), (far_query, far)]));

        let guard_offset = || asking.guarded.begin(Offset(9)).offset;
        assert_eq!(guard_offset(), Offset(3));
        far_view.close();
        assert_eq!(guard_offset(), Offset(7));
        own_view.close();
        assert_eq!(guard_offset(), Offset(9));
    }
}
