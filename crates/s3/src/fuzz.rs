use catga_fuzz::Choices;
use catga_journal::Backups;
use object_store::aws::AwsCredential;

use crate::S3;
use crate::address::Address;
use crate::errors::summary;

#[test]
fn urls_and_responses_show_no_secret() {
    catga_fuzz::target!(2_000, 32, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut text = |parts: &[&str]| (0..6).map(|_| *choices.one_of(parts)).collect::<String>();
        let url = format!("s3://{}", text(&["a", "/", "", ".", ":", "ü", "hunter2@", "?hunter2"]));
        if let Ok(address) = Address::parse(&url) {
            let again = format!("s3://{}/{}", address.bucket, address.prefix);
            assert_eq!(Address::parse(&again), Ok(address));
        }
        let body = text(&["<Code>", "</Code>", "<Message>", "<", "hunter2", "ü", "\n", "."]);
        let token = Some("hunter2".to_owned());
        let used = AwsCredential { key_id: "id".into(), secret_key: "key".into(), token };
        let shown = format!("{:?} {}", Backups::from(S3::new(url)), summary(403, &body, &used));
        assert!(!shown.contains("hunter2") && !shown.contains('\n'), "{shown}");
    });
}
