//! What a program declares about the subscribers of its former releases: which it has renamed, which have ended, and
//! which types of events they no longer take.

/// The declarations of the builder.
#[derive(Debug, Default)]
pub(crate) struct Declarations {
    pub(crate) renamed: Vec<Renamed>,
    /// The subscribers whose work no subscriber of this program continues.
    pub(crate) retired: Vec<&'static str>,
    pub(crate) retired_subscriptions: Vec<RetiredSubscription>,
}

/// The subscriber `name` continues the subscriber `former`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Renamed {
    pub(crate) former: &'static str,
    pub(crate) name: &'static str,
}

/// `subscriber` no longer takes the events that are called `event`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetiredSubscription {
    pub(crate) subscriber: &'static str,
    pub(crate) event: &'static str,
}

impl Declarations {
    /// True if the program has renamed or retired the subscriber `former`.
    pub(super) fn mentions(&self, former: &str) -> bool {
        self.retired.contains(&former) || self.renamed.iter().any(|rename| rename.former == former)
    }
}
