use super::{Access, Audience, CallerFields};
use crate::Rate;
use crate::callers::Tenants;
use crate::operation::Operation;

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

    /// Adds why this policy would not protect `operation` as it seems to.
    pub(crate) fn faults(&self, operation: &Operation, access: &Access, faults: &mut Vec<String>) {
        let Operation { method, path, message, fields, .. } = operation;
        let mut add = |fault: &str| faults.push(format!("{method} {path}: {fault}"));
        let CallerFields { caller, tenant } = &self.fields;
        if self.is_open && self.for_operators {
            add("`.open()` contradicts `.for_operators()`; remove one");
        }
        if let Some(fault) = self.rate.and_then(Rate::fault) {
            add(&fault);
        }
        let given = [
            ("needs", !self.grants.is_empty()),
            ("caller_is", caller.is_some()),
            ("tenant_is", tenant.is_some()),
        ];
        for (option, _) in given.into_iter().filter(|(_, is_given)| *is_given) {
            if access.callers.is_none() {
                add(&format!("`.{option}(…)` {NEEDS_CALLERS}"));
            } else if self.is_open {
                add(&format!("`.open()` contradicts `.{option}(…)`; remove one"));
            } else if self.for_operators {
                add(&format!("`.for_operators()` contradicts `.{option}(…)`; remove one"));
            }
        }
        if self.grants.iter().any(|grant| grant.is_empty() || grant.trim() != grant) {
            add("a grant in `.needs(…)` is empty or has blanks around it");
        }
        for name in self.fields.names() {
            match fields.by_name.get(name).map(|field| &field.shape) {
                Some(shape) if shape.items.is_some() || shape.object => {
                    add(&format!(
                        "the field `{name}` cannot hold an id; make it a text or a number"
                    ));
                }
                Some(_) => {}
                None => {
                    let known: Vec<_> = fields.by_name.keys().map(String::as_str).collect();
                    let known = known.join(", ");
                    add(&format!("`{message}` has no field `{name}`; its fields are {known}"));
                }
            }
        }
        if caller.is_some() && caller == tenant {
            add("`.caller_is(…)` and `.tenant_is(…)` name the same field");
        }
        match (access.callers.as_ref().map(|callers| callers.tenants()), caller, tenant) {
            (Some(Tenants::Present), Some(_), None) if !access.ids_are_global => add(
                "callers of different tenants may have the same id; add `.tenant_is(…)` beside \
                 `.caller_is(…)`, or `Routes::ids_are_global` if they never have",
            ),
            (Some(Tenants::Never), _, Some(_)) => {
                add("`.tenant_is(…)` needs callers with tenants; add `Tokens::tenant`");
            }
            _ => {}
        }
    }
}
