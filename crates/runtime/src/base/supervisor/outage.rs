use crate::base::error_marks::Marks;

pub(crate) enum Outage {}

impl Outage {
    pub(crate) fn is_awaited(error: &str) -> bool {
        Marks::of(error).is_awaited()
    }
}
