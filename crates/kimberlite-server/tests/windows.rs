//! The program `kimberlite-server` as a service of Windows.
#![cfg(windows)]

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use kimberlite_testbed::poll;
use windows_service::service::{
    Service, ServiceAccess, ServiceErrorControl, ServiceExitCode, ServiceInfo, ServiceStartType,
    ServiceState, ServiceType,
};
use windows_service::service_manager::{ServiceManager, ServiceManagerAccess};
use windows_sys::Win32::System::Services::{
    ControlService, SERVICE_CONTROL_PARAMCHANGE, SERVICE_STATUS,
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_kimberlite-server");

/// A registered service with a folder for its files; it is removed on drop.
struct Registered {
    service: Service,
    folder: tempfile::TempDir,
}

impl Registered {
    fn new(name: &str) -> Registered {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name).into_os_string();
        let info = ServiceInfo {
            name: format!("kimberlite-test-{name}-{}", std::process::id()).into(),
            display_name: format!("Kimberlite's test {name} {}", std::process::id()).into(),
            service_type: ServiceType::OWN_PROCESS,
            start_type: ServiceStartType::OnDemand,
            error_control: ServiceErrorControl::Ignore,
            executable_path: PROGRAM.into(),
            launch_arguments: vec![
                "--service".into(),
                "--config".into(),
                path("server.toml"),
                "--log-file".into(),
                path("log"),
                "--port-file".into(),
                path("port"),
            ],
            dependencies: Vec::new(),
            account_name: None,
            account_password: None,
        };
        let access = ServiceManagerAccess::CONNECT | ServiceManagerAccess::CREATE_SERVICE;
        let manager = ServiceManager::local_computer(None::<&str>, access).unwrap();
        let service = manager.create_service(&info, ServiceAccess::ALL_ACCESS).unwrap();
        Registered { service, folder }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    /// What `sc.exe control NAME paramchange` does.
    fn reload(&self) {
        let (service, mut status) = (self.service.raw_handle(), SERVICE_STATUS::default());
        // SAFETY: the service is open, and there is room for its status.
        let sent = unsafe { ControlService(service, SERVICE_CONTROL_PARAMCHANGE, &mut status) };
        assert_ne!(sent, 0, "{}", std::io::Error::last_os_error());
    }

    fn wait_until(&self, what: &str, is_so: impl Fn() -> bool) {
        assert!(poll(|| is_so().then_some(())).is_some(), "not {what}:\n{}", self.log());
    }

    fn wait_for(&self, state: ServiceState) -> ServiceExitCode {
        let status = || self.service.query_status().unwrap();
        self.wait_until(&format!("{state:?}"), || status().current_state == state);
        status().exit_code
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        let _ = self.service.stop();
        let _ = self.service.delete();
    }
}

fn add_token(config: &Path, name: &str) {
    let mut token = Command::new(PROGRAM);
    token.args(["token", "--name", name, "--role", "admin", "--tenants", "1", "--add", "--config"]);
    let output = token.arg(config).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// A service is running once it listens, reloads on request, stops in order, and starts again.
#[test]
#[ignore = "registers a service, which only an administrator may"]
fn a_service_starts_reloads_and_stops() {
    let server = Registered::new("runs");
    let config = server.path("server.toml");
    std::fs::write(&config, "listen = ['127.0.0.1:0']\ndata_dir = 'data'\ntenants = [1]\n")
        .unwrap();
    add_token(&config, "first");
    let output = Command::new(PROGRAM).args(["init", "--config"]).arg(&config).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    for round in 1..=2 {
        server.service.start::<&str>(&[]).unwrap();
        server.wait_for(ServiceState::Running);
        let port: u16 =
            std::fs::read_to_string(server.path("port")).unwrap().trim().parse().unwrap();
        TcpStream::connect(("127.0.0.1", port)).unwrap();
        assert!(server.path("data").join("lock").exists());

        add_token(&config, &format!("later-{round}"));
        server.reload();
        server.wait_until("reloaded", || server.log().matches("reloaded tokens").count() == round);

        server.service.stop().unwrap();
        assert_eq!(server.wait_for(ServiceState::Stopped), ServiceExitCode::NO_ERROR);
        assert_eq!(server.log().matches("shut down").count(), round, "{}", server.log());
    }
}

/// A service that cannot start tells the service manager that it has failed, and its log why.
#[test]
#[ignore = "registers a service, which only an administrator may"]
fn a_failed_start_is_reported() {
    let server = Registered::new("fails");
    std::fs::write(server.path("server.toml"), "no_such_option = 1\n").unwrap();
    // The service may have ended before this call returns.
    let _ = server.service.start::<&str>(&[]);
    server.wait_until("explained", || server.log().contains("no_such_option"));
    assert_eq!(server.wait_for(ServiceState::Stopped), ServiceExitCode::ServiceSpecific(1));
}

/// Paths that would lead into the folder of Windows are refused.
#[test]
fn a_service_needs_absolute_paths() {
    let flags = ["--service", "--config", "server.toml", "--log-file", r"C:\log"];
    let output = Command::new(PROGRAM).args(flags).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(errors.contains("--config server.toml: a service needs an absolute path"), "{errors}");
}
