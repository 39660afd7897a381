pub(crate) mod cause;
pub(crate) mod count;
