//! Remembers the jobs whose status a route of this node serves. Such a job must keep its status, or the route would
//! say that it does not exist as soon as it has ended.

use catga_vocabulary::split_owner;
use parking_lot::RwLock;

/// The jobs whose status is served.
#[derive(Debug, Default)]
pub(crate) struct ServedStatuses(RwLock<Vec<Served>>);

#[derive(Debug, PartialEq)]
struct Served {
    command: &'static str,
    /// The names as they are stored, with the route's parameters in braces, as in `export/{id}`.
    pattern: String,
}

impl ServedStatuses {
    pub(crate) fn add(&self, command: &'static str, pattern: String) {
        let served = Served { command, pattern };
        let mut all = self.0.write();
        if !all.contains(&served) {
            all.push(served);
        }
    }

    /// True if a route serves the job of `command` that is stored under `name`.
    pub(crate) fn has(&self, command: &str, name: &str) -> bool {
        let is_match = |served: &Served| {
            served.command == command && fits(&served.pattern, split_owner(name).0)
        };
        self.0.read().iter().any(is_match)
    }
}

fn fits(pattern: &str, name: &str) -> bool {
    let mut parts = name.split('/');
    let mut wanted = pattern.split('/');
    wanted.all(|wanted| parts.next().is_some_and(|part| fits_part(wanted, part)))
        && parts.next().is_none()
}

fn fits_part(pattern: &str, part: &str) -> bool {
    let Some((before, rest)) = pattern.split_once('{') else { return pattern == part };
    let (_, after) = rest.split_once('}').unwrap_or_default();
    part.strip_prefix(before).is_some_and(|rest| rest.ends_with(after))
}
