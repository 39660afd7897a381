/// A requirement for a result, and whether it is met.
#[derive(Clone, Debug)]
pub struct Goal {
    pub case: String,
    pub subject: &'static str,
    pub clients: Option<usize>,
    /// Such as `of etcd 1.26, goal ≥ 2.50`.
    what: String,
    reached: bool,
}

impl Goal {
    /// `value` must be at most `limit`.
    pub fn at_most(case: &str, subject: &'static str, what: &str, value: f64, limit: f64) -> Self {
        Self {
            case: case.to_owned(),
            subject,
            clients: None,
            what: format!("{what} {}, goal ≤ {}", short(value), short(limit)),
            reached: value <= limit,
        }
    }

    /// `value` must be at least `limit`.
    pub fn at_least(case: &str, subject: &'static str, what: &str, value: f64, limit: f64) -> Self {
        Self {
            case: case.to_owned(),
            subject,
            clients: None,
            what: format!("{what} {}, goal ≥ {}", short(value), short(limit)),
            reached: value >= limit,
        }
    }

    /// Restricts the requirement to a number of clients.
    pub fn clients(mut self, clients: usize) -> Self {
        self.clients = Some(clients);
        self
    }

    pub(crate) fn text(&self) -> String {
        let verdict = if self.reached { "ok" } else { "missed" };
        format!("{verdict}: {}", self.what)
    }
}

/// Formats a number with a precision that fits its size.
pub(crate) fn short(value: f64) -> String {
    match value.abs() {
        size if size < 10.0 && value.fract() != 0.0 => format!("{value:.2}"),
        size if size < 100.0 && value.fract() != 0.0 => format!("{value:.1}"),
        _ => format!("{value:.0}"),
    }
}
