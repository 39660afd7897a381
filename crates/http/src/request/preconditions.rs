//! Reads the preconditions of a request that changes something (RFC 9110, 13).
//!
//! Only a handler can evaluate one atomically with its commit. So a precondition either becomes the version that the
//! command expects, or the request is refused.

#[cfg(test)]
mod fuzz;

use axum::http::header::{IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use axum::http::{HeaderMap, StatusCode};

use crate::Problem;
use crate::base::list;
use crate::response::etag::EntityTag;

/// A precondition is false, or cannot be evaluated. The text says which one.
#[derive(Debug)]
pub(crate) struct PreconditionFailed(pub(crate) String);

impl PreconditionFailed {
    #[cold]
    pub(crate) fn problem(self, trace: u128) -> Problem {
        Problem::new(StatusCode::PRECONDITION_FAILED, "precondition-failed", &self.0, trace)
    }
}

/// Refuses all preconditions, for a change that evaluates none.
pub(crate) fn refuse_all(request: &HeaderMap) -> Result<(), PreconditionFailed> {
    let names = ["If-Match", "If-None-Match", "If-Unmodified-Since"];
    let Some(name) = names.into_iter().find(|name| request.contains_key(*name)) else {
        return Ok(());
    };
    Err(PreconditionFailed(format!(
        "this route cannot evaluate `{name}`, so it has done nothing; without the header it acts unconditionally"
    )))
}

/// The version that a command expects: that of the tag in `If-Match`, or 0 for `If-None-Match: *`.
///
/// # Errors
/// When the preconditions do not amount to one version.
pub(crate) fn expected_version(request: &HeaderMap) -> Result<Option<u64>, PreconditionFailed> {
    let failed = |why: &str| Err(PreconditionFailed(why.to_owned()));
    let has = |name| request.contains_key(name);
    if has(IF_MATCH) && has(IF_NONE_MATCH) {
        return failed("send either `If-Match` or `If-None-Match`");
    }
    // It replaces `If-Unmodified-Since` (13.1.4).
    if has(IF_MATCH) {
        let mut versions = list::items(request, IF_MATCH).map(EntityTag::version_in);
        return match versions.next().flatten() {
            Some(first) if versions.all(|version| version == Some(first)) => Ok(Some(first)),
            _ => failed(
                "`If-Match` must be one `ETag` with a version, as this server has sent it: not `*`, and not \
                 with `W/`, which a proxy adds when it compresses",
            ),
        };
    }
    if has(IF_UNMODIFIED_SINCE) {
        return failed("this route cannot evaluate `If-Unmodified-Since`; send `If-Match`");
    }
    if !has(IF_NONE_MATCH) {
        return Ok(None);
    }
    if list::items(request, IF_NONE_MATCH).eq(["*"]) {
        Ok(Some(0))
    } else {
        failed("`If-None-Match` of a command must be `*`")
    }
}

/// Evaluates `If-Match` for a read whose response has this tag.
pub(crate) fn check_read(
    request: &HeaderMap,
    tag: Option<EntityTag>,
) -> Result<(), PreconditionFailed> {
    let matches = |given: &str| given == "*" || tag.is_some_and(|tag| tag.is_strongly(given));
    if !request.contains_key(IF_MATCH) || list::items(request, IF_MATCH).any(matches) {
        return Ok(());
    }
    let why = "the reply has no tag of `If-Match`; a tag with `W/` never matches";
    Err(PreconditionFailed(why.to_owned()))
}
