//! Type-erased projections and tables.

use catga_vocabulary::{
    EventVisitor, Format, Projection, RecordedEvent, Stream, StreamEvent, StreamName, StreamPlace,
    TableProjection,
};

use super::view_fold::ViewFold;
use crate::MessagePack;

/// A type-erased projection or table.
#[derive(Clone, Copy, Debug)]
pub(super) struct ViewType {
    /// `projection` or `table`.
    pub(super) kind: &'static str,
    pub(super) name: &'static str,
    pub(super) events: &'static [&'static str],
    visit_events: fn(&mut Categories),
    /// Returns an empty state, or why the view cannot be compared.
    pub(super) begin: fn() -> Result<Box<dyn ViewFold>, String>,
}

impl ViewType {
    pub(super) fn projection<P: Projection>() -> Self {
        let begin = || {
            let mut empty = ProjectionFold(P::default());
            empty.digest().map(|_| Box::new(empty) as Box<dyn ViewFold>)
        };
        Self {
            kind: "projection",
            name: P::NAME,
            events: P::EVENTS,
            visit_events: P::visit_events,
            begin,
        }
    }

    pub(super) fn table<T: TableProjection>() -> Self {
        #[cfg(feature = "sqlite")]
        let begin = super::table_fold::begin::<T>;
        #[cfg(not(feature = "sqlite"))]
        let begin = || Err("tables are compared in SQLite: enable the feature `sqlite`".to_owned());
        Self {
            kind: "table",
            name: T::NAME,
            events: T::EVENTS,
            visit_events: T::visit_events,
            begin,
        }
    }

    /// True if the view may fold events of the streams of `category`.
    pub(super) fn may_read(&self, category: &str) -> bool {
        let mut categories = Categories::default();
        (self.visit_events)(&mut categories);
        let is_own = |own: &&str| StreamName::new(own, "").category() == category;
        categories.0.is_empty() || categories.0.iter().any(is_own)
    }
}

/// The categories of the events of a view, also former ones. A view that is implemented by hand may list none.
#[derive(Default)]
struct Categories(Vec<&'static str>);

impl EventVisitor for Categories {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        self.0.push(E::Stream::CATEGORY);
        self.0.extend(E::CATEGORIES);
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
