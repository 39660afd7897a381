//! Type-erased projections and tables.

use catga_core::{Format, Projection, RecordedEvent, TableProjection};

use super::view_fold::ViewFold;
use crate::MessagePack;

/// A type-erased projection or table.
#[derive(Clone, Copy, Debug)]
pub(super) struct ViewType {
    /// `projection` or `table`.
    pub(super) kind: &'static str,
    pub(super) name: &'static str,
    pub(super) events: &'static [&'static str],
    /// Returns an empty state, or why the view cannot be compared.
    pub(super) begin: fn() -> Result<Box<dyn ViewFold>, String>,
}

impl ViewType {
    pub(super) fn projection<P: Projection>() -> Self {
        let begin = || {
            let mut empty = ProjectionFold(P::default());
            empty.digest().map(|_| Box::new(empty) as Box<dyn ViewFold>)
        };
        Self { kind: "projection", name: P::NAME, events: P::EVENTS, begin }
    }

    pub(super) fn table<T: TableProjection>() -> Self {
        #[cfg(feature = "sqlite")]
        let begin = super::table_fold::begin::<T>;
        #[cfg(not(feature = "sqlite"))]
        let begin = || Err("tables are compared in SQLite: enable the feature `sqlite`".to_owned());
        Self { kind: "table", name: T::NAME, events: T::EVENTS, begin }
    }
}

struct ProjectionFold<P>(P);

impl<P: Projection> ViewFold for ProjectionFold<P> {
    fn fold(&mut self, event: &RecordedEvent) -> Result<(), String> {
        self.0.fold(event).map_err(|error| error.to_string())
    }

    fn digest(&mut self) -> Result<u64, String> {
        match self.0.save() {
            Ok(Some(state)) => Ok(MessagePack::digest(&state)),
            Ok(None) => Err("it has no checkpoints, by which states are compared".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}
