//! The name of the jobs whose status a route serves, with the parameters of the route's path in braces.

use catga_runtime::Node;

/// The jobs of a route.
#[derive(Clone)]
pub(crate) struct JobName {
    pub(crate) command: &'static str,
    /// Whether a service of a node handles the command.
    pub(crate) is_handled_by: fn(&Node) -> bool,
    /// The parts of the name, such as `export` and `{id}`. Each has at most one parameter.
    pub(crate) parts: Vec<String>,
}

/// A part of a name that has a parameter.
struct Parameter<'a> {
    before: &'a str,
    name: &'a str,
    after: &'a str,
}

impl<'a> Parameter<'a> {
    fn of(part: &'a str) -> Option<Self> {
        let (before, rest) = part.split_once('{')?;
        let (name, after) = rest.split_once('}')?;
        Some(Self { before, name, after })
    }
}

impl JobName {
    /// The parts of the name for the parameters of a request's path; `None` if one is missing.
    pub(crate) fn filled(&self, given: &[(&str, &str)]) -> Option<Vec<String>> {
        let fill = |part: &String| {
            let Some(Parameter { before, name, after }) = Parameter::of(part) else {
                return Some(part.clone());
            };
            // The parameters of an outer router come first.
            let (_, value) = given.iter().rfind(|(known, _)| *known == name)?;
            Some(format!("{before}{value}{after}"))
        };
        self.parts.iter().map(fill).collect()
    }

    /// Why the name does not fit a path with the parameters `in_path`.
    pub(crate) fn fault(&self, in_path: &[&str]) -> Option<String> {
        self.parts.iter().find_map(|part| part_fault(part, in_path))
    }
}

fn part_fault(part: &str, in_path: &[&str]) -> Option<String> {
    let parameter = Parameter::of(part);
    let braces = if parameter.is_some() { 2 } else { 0 };
    if part.contains('/') || part.matches(['{', '}']).count() != braces {
        return Some(format!(
            "`{part}` is no part of a job's name; write a tuple with at most one parameter in each part, as in \
             `&(\"export\", \"{{id}}\")`, and the same tuple in `.named(…)`"
        ));
    }
    let name = parameter?.name;
    if in_path.contains(&name) {
        return None;
    }
    Some(format!("the name of the job has `{{{name}}}`, and the path has no such parameter"))
}
