/// Selects events by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Filter {
    /// All events.
    #[default]
    All,
    /// Events with one of these stored names.
    Names(&'static [&'static str]),
}

impl Filter {
    /// True if events called `name` match.
    pub fn wants(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Names(names) => names.contains(&name),
        }
    }
}
