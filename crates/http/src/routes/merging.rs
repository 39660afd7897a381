use std::panic::{AssertUnwindSafe, catch_unwind};

use axum::Router;

use crate::RoutesError;

/// Merges routers of which some come from the program.
///
/// # Errors
/// When two of them serve the same path. axum does not list the paths of a router, so its panic is the only way to
/// learn that.
pub(crate) fn merged(routers: Vec<Router>) -> Result<Router, RoutesError> {
    routers.into_iter().try_fold(Router::new(), |all, router| {
        catch_unwind(AssertUnwindSafe(|| all.merge(router))).map_err(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let why = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
            RoutesError(vec![format!(
                "an axum router of the program conflicts with another route: {why}; change its path, or remove it"
            )])
        })
    })
}
