//! The Terraform configuration of docs/use/sqs.md, with OpenTofu and the AWS provider.

use super::page::PAGE;
use super::suites::on_loopback;
use crate::support::broker::this_build;
use crate::support::process::run_long;
use std::path::PathBuf;

/// OpenTofu would look for the provider under the name of its own registry.
const PROVIDER: &str = r#"terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}"#;
const STEPS: &str = r#"
    export TF_VAR_sqs_url="$DRAVE_SQS_URL"
    "$TOFU_BIN/tofu" init -plugin-dir "$TOFU_BIN/../plugins"
    "$TOFU_BIN/tofu" apply -auto-approve
    "$DRAVE" queue show mails
    "$TOFU_BIN/tofu" plan -detailed-exitcode
    "$TOFU_BIN/tofu" destroy -auto-approve
    echo "topics: [$("$DRAVE" topic list)]"
"#;

#[test]
#[ignore = "slow, needs OpenTofu"]
fn terraform_creates_queues_finds_no_change_and_destroys_them() {
    let programs = std::env::var_os("DRAVE_OPENTOFU").expect("this test needs OpenTofu: set DRAVE_OPENTOFU");
    let home = tempfile::tempdir().unwrap();
    let configuration = PAGE.split("```hcl\n").nth(1).unwrap().split("```").next().unwrap();
    std::fs::write(home.path().join("queues.tf"), configuration).unwrap();
    std::fs::write(home.path().join("provider.tf"), PROVIDER).unwrap();
    let mut command = on_loopback();
    command.arg(this_build()).args(["dev", "--", "sh", "-ec", STEPS]).current_dir(home.path());
    command.env("HOME", home.path()).env("DRAVE", this_build()).env("TOFU_BIN", PathBuf::from(programs));
    command.envs([
        ("CHECKPOINT_DISABLE", "1"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("TF_CLI_ARGS", "-no-color"),
    ]);
    let out = run_long(&mut command, b"").ok();
    for text in
        ["2 added", "5 attempts", "dead letters\tmails-failed", "No changes", "2 destroyed", "topics: []"]
    {
        assert!(out.contains(text), "expected {text:?}: {out}");
    }
}
