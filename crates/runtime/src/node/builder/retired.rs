//! The methods of the [`Builder`] that say which stored events the program no longer reads.

use catga_vocabulary::Layer;

use super::Builder;
use crate::Backend;

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Declares that the program no longer reads the stored events called `name`. Without it, a node does not start if
    /// their type or their aggregate's method is gone.
    ///
    /// Read models and subscribers skip these events. The load of a stream that has one fails as `unreadable`.
    #[must_use]
    pub fn retired_event(mut self, name: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            assembly.wiring.declared.retired_events.insert(name);
        }));
        self
    }

    /// Declares that the program no longer reads the streams of the aggregate called `name`, so that no other aggregate
    /// is taken for the same one under a new name. The events stay in the journal.
    #[must_use]
    pub fn retired_aggregate(mut self, name: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            assembly.wiring.declared.retired_aggregates.insert(name);
        }));
        self
    }

    /// For a test with several releases in one executable: takes only the events and aggregates in the Rust module
    /// `path` for those of this program, besides those that the builder names.
    #[doc(hidden)]
    #[must_use]
    pub fn types_of_module(mut self, path: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| assembly.wiring.declared.module = Some(path)));
        self
    }
}
