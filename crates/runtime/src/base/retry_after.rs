/// The least time before the next attempt after `error`.
pub(crate) fn of(error: &str) -> std::time::Duration {
    super::error_marks::Marks::of(error).wait
}
