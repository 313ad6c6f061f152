//! Empty arguments, globs and misspelt variables, and the key group rules of a partial restore.

use cluster::TestEnv;

use crate::confirmation::Operator;

#[test]
fn an_empty_argument_does_not_mean_everything() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    operator.quietly("distkv put a 1 && distkv queue put mail 1 && distkv user add ann");
    operator.quietly("distkv role add app && distkv backup b");
    let state = "distkv count; distkv user list; distkv role list; distkv quota list";
    let before = operator.quietly(state);
    for line in [
        "delete ''",
        "delete-prefix ''",
        "queue delete '' ''",
        "break-lock ''",
        "disconnect ''",
        "remove '' --force",
        "user remove ''",
        "role remove ''",
        "token revoke ''",
        "quota rate '' 1",
        "colocate '' --segments=0",
        "tune --replication-factor ''",
        "backup ''",
        "dump ''",
        "load ''",
        "restore '' --prefix a",
        "restore b --prefix '' --overwrite",
        "role grant app read ''",
        "role revoke app ''",
        "quota size '' 1GiB",
        "quota size '' off",
        "count ''",
        "scan --prefix ''",
        "scan --start ''",
        "dump --prefix ''",
        "watch --prefix ''",
        "du ''",
        "locks ''",
        "leave",
        "compact",
    ] {
        let output = operator.script(&format!("distkv {line}"));
        assert!(
            matches!(output.code, Some(1 | 2)) && output.stderr.contains("error"),
            "{line}: {output:?}"
        );
    }
    assert_eq!(operator.quietly(state), before);
}

#[test]
fn an_empty_variable_is_refused_unless_a_flag_overrides_it() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    for name in ["ENDPOINTS", "CLUSTER_NAME", "TOKEN", "TOKEN_FILE", "TLS_DIR"] {
        let variable = format!("DISTKV_{name}");
        let output = operator.script(&format!("export {variable}=; distkv count"));
        output.assert_refused("InvalidArgument", &[&variable, "is empty"]);
    }
    operator.quietly(
        "at=$DISTKV_ENDPOINTS; export DISTKV_ENDPOINTS= DISTKV_YES=; distkv count --endpoints=$at",
    );
    for variable in ["DISTKV_JOIN", "DISTKV_DATA_DIR", "DISTKV_CONFIG"] {
        let output =
            operator.script(&format!("{variable}= \"$PROGRAM\" serve --listen=127.0.0.1:0"));
        assert!(output.code == Some(1) && output.stderr.contains(variable), "{output:?}");
    }
}

#[test]
fn the_variable_of_peers_is_used() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    let serve = "\"$PROGRAM\" serve --listen=127.0.0.1:0 --join=$DISTKV_ENDPOINTS";
    let output = operator.script(&format!("DISTKV_PEERS=$DISTKV_ENDPOINTS {serve}"));
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(output.stderr.contains("peers takes the place of join"), "{output:?}");
}

#[test]
fn a_url_is_not_a_directory() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    operator.quietly("distkv backup b");
    for line in [
        "serve --listen=127.0.0.1:0 --data-dir=s3://bucket/shop",
        "serve --listen=127.0.0.1:0 --backup-dir=s3://bucket/shop",
        "restore b --data-dir=s3://bucket/shop",
        "certs ca s3://bucket/shop",
    ] {
        let output = operator.script(&format!("\"$PROGRAM\" {line}"));
        assert!(output.code != Some(0) && output.stderr.contains("is a URL"), "{line}: {output:?}");
    }
    assert!(!operator.dir.join("s3:").exists());
}

#[test]
fn a_prefix_that_ends_with_an_asterisk_needs_a_flag() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    operator.quietly("distkv put logs/1 x && distkv put 'dns/*.org' x && distkv role add app");
    operator.quietly("distkv backup b");
    for line in [
        "quota size 'logs/*' 1GiB",
        "role grant app read 'logs/*'",
        "role revoke app 'logs/*'",
        "delete-prefix 'logs/*'",
        "count 'logs/*'",
        "scan --prefix 'logs/*'",
        "dump d --prefix 'logs/*'",
        "restore b --prefix 'logs/*'",
        "commit --if-empty-prefix 'logs/*' --put a 1",
        "locks 'logs/*'",
    ] {
        let refused = operator.script(&format!("distkv {line}"));
        refused.assert_refused("InvalidArgument", &["not a wildcard", "--literal"]);
        let accepted = operator.script(&format!("distkv {line} --literal"));
        assert!(!accepted.stderr.contains("wildcard"), "{line}: {accepted:?}");
        accepted.ok();
    }
    assert_eq!(operator.quietly("distkv scan --prefix 'dns/*' --literal"), "dns/*.org\tx\n");
    assert_eq!(operator.quietly("distkv delete-prefix 'dns/*' --literal"), "1\n");
    assert_eq!(operator.quietly("distkv count logs/"), "1\n");
}

#[test]
fn a_misspelt_variable_gets_a_warning_without_its_value() {
    let env = TestEnv::new();
    let operator = Operator::new(&env, "node", 1, &[]);
    let output = operator.script("export DISTKV_TOKN=secret; distkv count");
    assert!(output.stderr.contains("did you mean DISTKV_TOKEN?"), "{output:?}");
    assert!(!output.stderr.contains("secret"), "{output:?}");
    assert_eq!(output.ok(), "0\n");
    operator.quietly("export DISTKV_VERSION=1 DISTKV_TOKN=; distkv count");
    operator.quietly("distkv lock job -- \"$PROGRAM\" count");

    // The missing file ends the node before it listens.
    let serve = "\"$PROGRAM\" serve --listen=127.0.0.1:0 --log-format=json --config=missing";
    let output = operator.script(&format!("DISTKV_DATADIR=d DISTKV_REGION=r {serve}"));
    for words in ["did you mean DISTKV_DATA_DIR?", "DISTKV_REGION is unknown"] {
        let record = output.stderr.lines().find(|line| line.contains(words));
        assert!(record.is_some_and(|record| record.starts_with('{')), "{output:?}");
    }
}

#[test]
fn a_partial_restore_declares_the_rules_of_its_keys() {
    let env = TestEnv::new();
    let [source, target] = ["source", "target"].map(|name| Operator::new(&env, name, 1, &[]));
    for prefix in ["app/user/", "app/empty/", "order/", "used/", "other/"] {
        source.quietly(&format!("distkv colocate {prefix} --segments=1"));
    }
    let puts = "--put app/user/7/a 1 --put order/7/a 2 --put used/7/a 3 --put other/7/a 4";
    source.quietly(&format!("distkv commit {puts}; distkv queue put mail 1; distkv backup b"));
    let restore = |flags: &str| target.script(&format!("distkv restore b --yes {flags}"));
    let rules = || target.quietly("distkv colocations");

    let dry = restore("--prefix app/ --dry-run");
    assert_eq!(
        dry.stderr.matches("would declare the backup's key group rule").count(),
        2,
        "{dry:?}"
    );
    restore("--prefix order/8/").ok();
    assert_eq!(rules(), "");
    for _ in 0..2 {
        let restored = restore("--prefix app/");
        assert!(
            restored.stderr.lines().all(|line| line.contains("another cluster")),
            "{restored:?}"
        );
        restored.ok();
        assert!(!restore("--prefix app/ --dry-run").stderr.contains("declare"));
        assert_eq!(rules(), "app/user/\t1\napp/empty/\t1\n");
    }
    restore("--prefix order/7/").ok();
    let declared = "app/user/\t1\napp/empty/\t1\norder/\t1\n";
    assert_eq!(rules(), declared);

    // One prefix has keys, and the other a different rule.
    target.quietly("distkv put used/8/a 5 && distkv colocate other/ --segments=2");
    let output = restore("--prefix '' --allow-all");
    assert_eq!(
        output.stderr.matches("without the backup's key group rule").count(),
        2,
        "{output:?}"
    );
    assert!(output.stderr.contains("`used/`") && output.stderr.contains("`other/`"), "{output:?}");
    output.ok();
    assert_eq!(rules(), format!("{declared}other/\t2\n"));
    let all = "app/user/7/a\t1\norder/7/a\t2\nother/7/a\t4\nused/7/a\t3\nused/8/a\t5\n";
    assert_eq!(target.quietly("distkv scan"), all);
    assert_eq!(target.quietly("distkv count app/user/7/"), "1\n");
}
