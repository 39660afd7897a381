//! The owner of a unique value includes its tenant.

use super::*;

/// Releases the name `ann` for this user.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.release")]
struct Release(u64);

/// Replies with the owner of the name `ann`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "user.find", reply = Option<String>)]
struct FindOwner {}

/// As [`Claim`], for users that all tenants share.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "login.claim", reply = bool)]
struct ClaimLogin(u64);

const LOGINS: Unique = Unique::new("login").owners_are_global();

struct Users;

#[service]
impl Users {
    async fn release(&self, Release(user): Release, tx: &mut Tx) -> Answer<()> {
        Ok(NAMES.release(tx, "ann", &user).await?)
    }

    async fn find_owner(&self, _: FindOwner, tx: &mut Tx) -> Answer<Option<String>> {
        Ok(NAMES.owner(tx, "ann").await?)
    }

    async fn claim_login(&self, ClaimLogin(user): ClaimLogin, tx: &mut Tx) -> Answer<bool> {
        Ok(is_claimed(LOGINS.claim(tx, "ann", &user, ()).await)?)
    }
}

fn with_users() -> Builder {
    billing().index(LOGINS).service(|_| Users)
}

#[test]
fn the_same_user_of_another_tenant_is_another_owner_also_after_a_restart() {
    run(1, async |host| {
        let node = start(&host, with_users()).await;
        assert_eq!(node.send(Claim(1)).tenant("north").await, Ok(true));

        let node = start(&host, with_users()).await;
        assert_eq!(node.send(Claim(1)).tenant("north").await, Ok(true));
        node.send(Release(1)).tenant("south").await.expect("it frees nothing");
        assert_eq!(node.send(Claim(1)).tenant("south").await, Ok(false));
        assert_eq!(node.send(FindOwner {}).tenant("north").await, Ok(Some("1".into())));
        assert_denied(node.send(FindOwner {}).tenant("south").await);

        node.send(Release(1)).tenant("north").await.expect("released");
        assert_eq!(node.send(Claim(1)).tenant("south").await, Ok(true));
    });
}

#[test]
fn a_call_without_a_tenant_is_not_the_owner_of_a_tenants_claim() {
    run(1, async |host| {
        let node = start(&host, with_users()).await;
        node.send(Claim(1)).tenant("north").await.expect("claimed");
        assert_denied(node.send(Claim(1)).await);
        assert_denied(node.send(Release(1)).await);
        assert_eq!(node.send(Claim(2)).await, Ok(false));
    });
}

#[test]
fn a_claim_without_a_tenant_counts_for_any_tenant() {
    run(1, async |host| {
        start(&host, without_tenants()).await.send(Claim(1)).await.expect("claimed");
        let node = start(&host, with_users()).await;
        assert_eq!(node.send(Claim(1)).tenant("north").await, Ok(true));
        assert_eq!(node.send(Claim(2)).tenant("north").await, Ok(false));
        node.send(Release(1)).tenant("north").await.expect("released");
        assert_eq!(node.send(Claim(2)).tenant("south").await, Ok(true));
    });
}

#[test]
fn a_global_owner_is_the_same_in_all_tenants() {
    run(1, async |host| {
        let node = start(&host, with_users()).await;
        assert_eq!(node.send(ClaimLogin(1)).tenant("north").await, Ok(true));
        assert_eq!(node.send(ClaimLogin(1)).tenant("south").await, Ok(true));
        assert_eq!(node.send(ClaimLogin(1)).await, Ok(true));
        assert_eq!(node.send(ClaimLogin(2)).tenant("south").await, Ok(false));
    });
}
