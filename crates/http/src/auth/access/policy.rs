use super::{Audience, CallerFields};
use crate::Rate;

/// The suffix of errors about options that need callers. The advice is appended once, to the last such error.
pub(crate) const NEEDS_CALLERS: &str = "needs callers";

/// The access rules of a message route.
#[derive(Clone, Debug, Default)]
pub(crate) struct Policy {
    pub(crate) is_open: bool,
    pub(crate) for_operators: bool,
    pub(crate) grants: Vec<String>,
    pub(crate) fields: CallerFields,
    /// True if `Routes::tenant_field` does not apply.
    pub(crate) is_for_any_tenant: bool,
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
