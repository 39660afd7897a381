use harness::{Goal, Row};

use super::wrapped::LAYERS;

/// Requirements for local dispatch.
pub(super) fn of(rows: &[Row]) -> Vec<Goal> {
    let figures = |case: &str, subject: &str| {
        let row = rows.iter().find(|row| row.case == case && row.subject == subject)?;
        Some((row.figures.ns_per_op?, row.figures.allocs_per_op?))
    };
    let mut goals = Vec::new();
    for case in ["core/command", "core/query"] {
        if let (Some(catga), Some(direct)) = (figures(case, "catga"), figures(case, "direct")) {
            goals.push(Goal::at_most(case, "catga", "allocs", catga.1 - direct.1, 0.0));
        }
    }
    if let (Some(with), Some(without)) =
        (figures(LAYERS, "catga"), figures("core/command", "catga"))
    {
        goals.push(Goal::at_most(LAYERS, "catga", "ns over none", with.0 - without.0, 100.0));
        goals.push(Goal::at_most(LAYERS, "catga", "allocs", with.1 - without.1, 0.0));
    }
    goals
}
