use catga_core::NodeName;
use prost::Message;

use super::assessment::{Assessment, SurveyedPeer};
use super::schema::Release;

#[test]
fn two_releases_never_pass_the_leadership_back_and_forth() {
    catga_fuzz::target!(5_000, 256, |input: &[u8]| {
        let (one, other) = input.split_at(input.len() / 2);
        let [one, other] = [one, other].map(|bytes| Release::decode(bytes).unwrap_or_default());
        assert_eq!(Release::decode(&*one.encode_to_vec()).as_ref(), Ok(&one));
        let gives_way = |own: &Release, to: &Release| {
            let name = NodeName::new("peer");
            let peer = SurveyedPeer { name, can_lead: true, release: to.clone() };
            !Assessment::of(own, &[], vec![peer]).stand_ins.is_empty()
        };
        assert!(!(gives_way(&one, &other) && gives_way(&other, &one)));
        assert!(!gives_way(&one, &one));
    });
}
