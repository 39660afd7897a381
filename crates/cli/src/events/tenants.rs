//! Prints what a check has found out about tenants.

use catga::tools::TenantSurvey;

use crate::output::printable;

/// A line for each finding, with what to write.
pub(crate) fn as_text(survey: &TenantSurvey) -> String {
    let mut lines = Vec::new();
    for (category, count) in &survey.shared_streams {
        lines.push(format!(
            "Streams of `{category}` that several tenants have used: {count}. Only their owners can use them, unless \
             you declare `.shared_by_tenants::<…>()`"
        ));
    }
    for (category, count) in &survey.unowned_streams {
        lines.push(format!(
            "Streams of `{category}` without a tenant: {count}. Call `node.tenants().assign` or `assign_all`, or \
             declare `.shared_by_tenants::<…>()`"
        ));
    }
    if survey.shared_people > 0 {
        lines.push(format!(
            "People whom several tenants have used: {}, such as {}. An erasure by the owner destroys the data of \
             all. If an id means one person in all tenants, declare `.person_ids_are_global()`",
            survey.shared_people,
            printable(&survey.shared_person_ids.join(", "))
        ));
    }
    if survey.unowned_people > 0 {
        lines.push(format!(
            "People without a tenant: {}. Call `node.tenants().assign_person` or `assign_all`",
            survey.unowned_people
        ));
    }
    if survey.is_partial {
        lines.push(
            "The tenants of the later streams were not checked: there are too many".to_owned(),
        );
    }
    lines.into_iter().map(|line| line + "\n").collect()
}
