use super::{Audience, CallerFields};
use crate::Rate;

/// The end of each error of an option that has no effect without callers. One advice follows all of them.
pub(crate) const NEEDS_CALLERS: &str = "needs callers";

/// What a route of a message says about its callers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Policy {
    pub(crate) is_open: bool,
    pub(crate) for_operators: bool,
    pub(crate) grants: Vec<String>,
    pub(crate) fields: CallerFields,
    pub(crate) rate: Option<Rate>,
}

impl Policy {
    pub(crate) fn audience(&self) -> Audience {
        match (self.for_operators, self.is_open) {
            (true, _) => Audience::Operators,
            (false, true) => Audience::Anyone,
            (false, false) => Audience::Callers,
        }
    }
}
