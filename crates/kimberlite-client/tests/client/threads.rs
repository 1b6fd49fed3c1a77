//! How many threads the client starts.

use kimberlite_client::runtime::IO_THREAD_NAME;
use kimberlite_testbed::{in_own_process, wait_until};

use crate::common::{NONE, config, connect, server, stream};

/// How many threads of the process have this name.
fn threads_named(name: &str) -> usize {
    let tasks = std::fs::read_dir("/proc/self/task").expect("the kernel tells");
    let names = tasks.flatten().map(|task| std::fs::read_to_string(task.path().join("comm")));
    names.flatten().filter(|comm| comm.trim() == name).count()
}

/// However many clients there are, two threads serve them; name lookups leave nothing behind.
#[test]
fn two_threads_serve_all_clients() {
    in_own_process(|| {
        let server = server();
        let clients: Vec<_> = (0..20).map(|_| connect(&server)).collect();
        let port = server.local_addr().port();
        let mut by_name = config(&server);
        by_name.addresses = vec![format!("localhost:{port}")];
        let named = kimberlite_client::blocking::Client::connect(by_name).expect("connects");
        let _subscriptions: Vec<_> = clients
            .iter()
            .map(|client| client.subscribe(stream(client, "s"), 0, &NONE).expect("subscribes"))
            .collect();
        // A thread sets its name when it first runs.
        wait_until("the I/O threads run", || threads_named(IO_THREAD_NAME) >= 2);
        assert_eq!(threads_named(IO_THREAD_NAME), 2);
        named.close(60_000).expect("it closes");
        // They rest for a second in case there is more to look up.
        wait_until("the name lookup threads exit", || threads_named("kimberlite-wait") == 0);
    });
}
