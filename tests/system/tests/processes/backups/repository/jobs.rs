//! Background jobs in the restore of one namespace.

use super::{Repository, TIMEOUT, backup, ok, text};
use steersman_tests::postgres::Postgres;
use steersman_tests::steer::binary;

#[test]
fn a_namespace_comes_back_with_its_jobs_and_a_copy_has_them_paused() {
    let postgres = Postgres::start();
    let repository = Repository::in_directory();
    let up =
        repository.start(&["--store", &postgres.url("public"), "--encryption-keys", &text(&postgres.keys())], None);
    let k = up.kubectl();
    let wait_for_status = |namespace: &str, expected: &str| {
        let status = "--output=jsonpath={.status.waiting} {.status.paused}";
        k.wait_for_output(TIMEOUT, &["get", "jobqueue/mail", "--namespace", namespace, status], &[expected]);
    };
    k.ok(&["create", "namespace", "shop"]);
    postgres
        .run("public", "INSERT INTO steersman_job (namespace, queue) SELECT 'shop', 'mail' FROM generate_series(1, 3)");
    wait_for_status("shop", "3 false");
    ok(&backup(&up, &["repository", "save"]));

    let printed = ok(&backup(&up, &["restore", "--namespace=shop", "--as=copy"]));
    assert!(printed.contains("jobqueue/mail is paused"), "{printed}");
    wait_for_status("copy", "3 true");

    k.ok(&["delete", "namespace", "shop"]);
    k.with_program(binary()).fails(&["queue", "jobs", "mail", "--namespace=shop"], &["not found"]);
    ok(&backup(&up, &["restore", "--namespace=shop"]));
    wait_for_status("shop", "3 false");
}
