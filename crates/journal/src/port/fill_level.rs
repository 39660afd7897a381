/// The number of items in a bounded table or queue.
///
/// After load, each count must return to its former value. Otherwise the table leaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FillLevel {
    /// The name of the items in metrics.
    pub what: &'static str,
    /// The current number of items.
    pub count: usize,
    /// The limit; none where another limit bounds the table, such as the number of calls in flight.
    pub most: Option<usize>,
}

impl FillLevel {
    /// A table with `count` of at most `most` items.
    pub const fn new(what: &'static str, count: usize, most: usize) -> Self {
        Self { what, count, most: Some(most) }
    }

    /// A table with `count` items that another limit bounds.
    pub const fn within_others(what: &'static str, count: usize) -> Self {
        Self { what, count, most: None }
    }
}
