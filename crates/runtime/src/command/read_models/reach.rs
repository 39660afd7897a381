//! Works out which views each service can reach, while the node is built.
//!
//! A service reaches its own views, and those of every service that it can ask through a client. With a `NodeHandle` it
//! reaches all views. A task's read through a shared `Arc` is not noted, so `tx.require` assumes that such a task has
//! read the slowest of these views.

use std::any::TypeId;
use std::collections::HashMap;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga_journal::Watermark;

use super::Views;

/// Collects the views and the clients of each service.
///
/// The builder calls the `add_` methods while it constructs a service, and then [`take_views`](Self::take_views). After
/// the last service it calls [`link`](Self::link).
#[derive(Debug, Default)]
pub(crate) struct ViewReach {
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

#[derive(Debug)]
struct BuiltService {
    views: Views,
    asks: Vec<TypeId>,
    asks_anything: bool,
}

impl ViewReach {
    /// Makes the commands of the service under construction wait for the view that has folded up to `folded`.
    pub(crate) fn add_view(&mut self, folded: &Arc<Watermark>) {
        add_once(&mut self.own, folded);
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
        let mut views = Views::new(take(&mut self.own));
        views.has_projection = take(&mut self.has_projection);
        self.services.push(BuiltService {
            views: views.clone(),
            asks: take(&mut self.asks),
            asks_anything: take(self.asks_anything.get_mut()),
        });
        views
    }

    /// Tells each service which views it can reach. `by_message` has the views of the service of each message.
    pub(crate) fn link(&self, by_message: &HashMap<TypeId, Views>) {
        for (first, service) in self.services.iter().enumerate() {
            let mut reachable = Vec::new();
            let mut is_reached = vec![false; self.services.len()];
            is_reached[first] = true;
            let mut unvisited = vec![service];
            while let Some(asking) = unvisited.pop() {
                for folded in &*asking.views.own {
                    add_once(&mut reachable, folded);
                }
                for (other, is_reached) in self.services.iter().zip(&mut is_reached) {
                    if !*is_reached && asking.can_ask(other, by_message) {
                        *is_reached = true;
                        unvisited.push(other);
                    }
                }
            }
            service.views.reachable.get_or_init(|| reachable);
        }
    }
}

impl BuiltService {
    fn can_ask(&self, other: &Self, by_message: &HashMap<TypeId, Views>) -> bool {
        let mut asked = self.asks.iter().filter_map(|message| by_message.get(message));
        self.asks_anything
            || asked.any(|views| Arc::ptr_eq(&views.reachable, &other.views.reachable))
    }
}

fn add_once(list: &mut Vec<Arc<Watermark>>, folded: &Arc<Watermark>) {
    if !list.iter().any(|known| Arc::ptr_eq(known, folded)) {
        list.push(Arc::clone(folded));
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::Offset;

    use super::*;

    #[test]
    fn a_service_reaches_those_that_it_asks_indirectly_and_no_quarantined_view() {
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

        assert_eq!(asking.slowest(Offset(9)), Offset(3));
        far_view.close();
        assert_eq!(asking.slowest(Offset(9)), Offset(7));
        own_view.close();
        assert_eq!(asking.slowest(Offset(9)), Offset(9));
    }
}
