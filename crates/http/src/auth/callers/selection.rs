/// The fixed rules that say which credentials a verifier accepts.
#[derive(Default)]
pub(super) struct Selection {
    /// The text of all rules apart from the required claims.
    pub(super) rules: String,
    /// Pairs of a claim and a value. Each of these claims must have one of its values.
    pub(super) required: Vec<(String, String)>,
}

impl Selection {
    /// True if these rules accept each credential that `other` accepts.
    pub(super) fn covers(&self, other: &Self) -> bool {
        let is_implied = |(claim, _): &(String, String)| {
            let mut values = other.required.iter().filter(|(name, _)| name == claim).peekable();
            values.peek().is_some() && values.all(|value| self.required.contains(value))
        };
        self.rules == other.rules && self.required.iter().all(is_implied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_claims_or_more_values_cover_a_selection() {
        let of = |pairs: &str| {
            let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
            let required = pairs.map(|(claim, value)| (claim.into(), value.into())).collect();
            Selection { required, ..Selection::default() }
        };
        for (broad, narrow) in [("", "a=1"), ("a=1", "a=1 b=1"), ("a=1 a=2", "a=2")] {
            assert!(of(broad).covers(&of(narrow)) && !of(narrow).covers(&of(broad)), "{narrow}");
        }
        assert!(!of("a=1").covers(&of("a=2")));
        assert!(!of("").covers(&Selection { rules: "other".into(), ..of("") }));
    }
}
