use crate::Origin;

/// A setting with its value and origin. It contains no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedSetting {
    /// Its path, such as `limits.deadline`.
    pub path: String,
    /// Its value. If no source sets it, the default, if there is one.
    pub value: Option<String>,
    /// The source of the value; none if no source sets it.
    pub origin: Option<Origin>,
    /// The values of lower-priority sources.
    pub overridden: Vec<(Origin, String)>,
}

/// What a listing shows in place of a secret.
pub(crate) const HIDDEN: &str = "(hidden)";

impl ListedSetting {
    pub(crate) fn is_hidden(&self) -> bool {
        self.value.as_deref() == Some(HIDDEN)
    }

    pub(crate) fn hide(&mut self) {
        let overridden = self.overridden.iter_mut().map(|(_, value)| value);
        self.value.iter_mut().chain(overridden).for_each(|value| HIDDEN.clone_into(value));
    }
}
