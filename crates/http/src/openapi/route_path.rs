//! The paths of routes. axum panics at a path that it refuses, so each one is tried before on `matchit`, its router.

use std::collections::HashSet;

use axum::http::Method;
use matchit::InsertError;

/// `matchit` panics at a path with more parameters. A wildcard does not count.
const PARAMS_MAX: usize = 25;

/// Returns what is wrong with a path on its own.
pub(crate) fn path_faults(path: &str) -> Vec<String> {
    let mut faults = Vec::new();
    if !path.starts_with('/') {
        faults.push(format!("the path `{path}` must start with `/`"));
    }
    for segment in path.split('/') {
        let meant = match segment.split_at_checked(1) {
            Some((":", "")) => "{name}".to_owned(),
            Some(("*", "")) => "{*rest}".to_owned(),
            Some((":", name)) => format!("{{{name}}}"),
            Some(("*", name)) => format!("{{*{name}}}"),
            _ => continue,
        };
        faults.push(format!("the path `{path}` has the segment `{segment}`: write `{meant}`"));
    }
    faults.extend(syntax_error(path).map(|why| format!("the path `{path}` {why}")));
    if is_reserved(path) {
        faults.push(reserved(path));
    }
    faults
}

/// True for a path that the server serves itself, and for those below it.
pub(crate) fn is_reserved(path: &str) -> bool {
    let mut rests = BUILT_IN.iter().filter_map(|reserved| path.strip_prefix(reserved));
    rests.any(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn syntax_error(path: &str) -> Option<String> {
    let has_param = |segment: &&str| after_braces(segment).any(|rest| !rest.starts_with('*'));
    if path.split('/').filter(has_param).count() > PARAMS_MAX {
        return Some(format!("has more than {PARAMS_MAX} parameters"));
    }
    let why = match matchit::Router::new().insert(path, ()).err()? {
        InsertError::InvalidParam => "has an invalid parameter: write `{name}` or `{*rest}`",
        InsertError::InvalidParamSegment => "has text after a parameter: end the segment with it",
        InsertError::InvalidCatchAll => "has a wildcard before its end: make it the last segment",
        other => return Some(format!("is invalid: {other}")),
    };
    Some(why.to_owned())
}

fn reserved(path: &str) -> String {
    format!("the path `{path}` is reserved for the server")
}

/// Returns why `routes` cannot be in one router with each other and with `built_in`. It skips the paths that have
/// [faults](path_faults) of their own.
pub(crate) fn path_conflicts<'a>(
    built_in: &[(&'a Method, &'a str)],
    routes: impl Iterator<Item = (&'a Method, &'a str)>,
) -> Vec<String> {
    let mut faults = Vec::new();
    let mut paths: Vec<&str> = built_in.iter().map(|(_, path)| *path).collect();
    for (method, path) in routes.filter(|(_, path)| path_faults(path).is_empty()) {
        if built_in.contains(&(method, path)) {
            faults.push(reserved(path))
        } else {
            paths.push(path)
        }
    }
    let mut router = matchit::Router::new();
    let mut seen = HashSet::new();
    // The methods of one path share its place in the router.
    for path in paths.into_iter().filter(|path| seen.insert(*path)) {
        if let Err(InsertError::Conflict { with }) = router.insert(path, ()) {
            faults.push(format!(
                "the path `{path}` conflicts with `{with}`: write their parameters in the same way, or \
                 change one path"
            ));
        }
    }
    faults
}

/// True if two paths match the same requests, whatever their parameters are called.
pub(crate) fn has_shape(path: &str, other: &str) -> bool {
    let is_param = |segment: &str| segment.starts_with('{') && !segment.starts_with("{{");
    let is_same = |(one, other): (&str, &str)| one == other || is_param(one) && is_param(other);
    path.split('/').count() == other.split('/').count()
        && path.split('/').zip(other.split('/')).all(is_same)
}

/// The paths that the server serves itself.
const BUILT_IN: &[&str] = &[
    "/catga/peer",
    "/health",
    "/livez",
    "/readyz",
    "/startupz",
    "/cluster/backup",
    "/cluster/members",
    "/cluster/status",
    "/metrics",
    "/openapi.json",
    "/openapi-program.json",
    "/swagger-ui",
];

/// The text after each brace that opens a parameter or a wildcard. `{{` is a literal brace.
fn after_braces(path: &str) -> impl Iterator<Item = &str> {
    path.split("{{").flat_map(|part| part.split('{').skip(1))
}

/// The names in the braces of a path.
pub(crate) fn path_params(path: &str) -> impl Iterator<Item = &str> {
    after_braces(path).filter_map(|rest| {
        let (name, _) = rest.split_once('}')?;
        Some(name.trim_start_matches('*'))
    })
}

/// The path without the names of its parameters, which no client sees. Its hash is stored.
pub(crate) fn without_names(path: &str) -> String {
    path_params(path).fold(path.to_owned(), |path, name| {
        path.replace(&format!("{{{name}}}"), "{}").replace(&format!("{{*{name}}}"), "{*}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_stays_the_same_if_its_parameters_are_renamed() {
        assert_eq!(without_names("/id/{id}/{*rest}"), "/id/{}/{*}");
    }

    #[test]
    fn path_params_may_be_wildcards() {
        let params: Vec<_> = path_params("/a/{id}/b/{*rest}").collect();
        assert_eq!(params, ["id", "rest"]);
        assert_eq!(path_params("/a").count(), 0);
    }

    #[test]
    fn wildcards_and_literal_braces_are_not_counted_as_parameters() {
        let full = (0..PARAMS_MAX).map(|n| format!("/{{p{n}}}")).collect::<Vec<_>>().concat();
        for end in ["", "/{*rest}", "/{{a}}"] {
            assert_eq!(syntax_error(&format!("{full}{end}")), None, "{end}");
        }
        for end in ["/{a}", "/{{{a}"] {
            let why = syntax_error(&format!("{full}{end}"));
            assert_eq!(why.as_deref(), Some("has more than 25 parameters"), "{end}");
        }
        assert_eq!(path_params("/{{a}}/{id}").collect::<Vec<_>>(), ["id"]);
        assert!(!has_shape("/{{a}}", "/{id}"));
    }
}
