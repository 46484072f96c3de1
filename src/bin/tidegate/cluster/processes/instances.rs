//! The settings of the TaskManagers that JobManagers start.

use super::{host, kubernetes, list};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use tidegate::actors::memory_use::MemoryFractions;
use tidegate::actors::ports::PortRange;
use tidegate::config::Config;
use tidegate_cluster::orchestrator::{
    DockerSettings, InstanceSettings, OrchestratorSettings, ProcessSettings,
    TaskManagerDeploymentType,
};

/// The options of a JobManager that concern its TaskManagers.
#[derive(Default)]
pub(super) struct InstanceOptions {
    /// The folder of `--instances`.
    pub shared_folder: Option<PathBuf>,
    /// The folder of the JobManager.
    pub directory: PathBuf,
    pub slots: Option<u32>,
    pub programs: PathBuf,
    pub token_file: PathBuf,
    /// The URLs of all JobManagers.
    pub members: Vec<String>,
}

impl InstanceOptions {
    fn folder(&self) -> PathBuf {
        self.shared_folder.clone().unwrap_or_else(|| self.directory.join("instances"))
    }

    /// Returns the folder with the certificates of TaskManagers, if `tidegate cluster init` has written it.
    fn security_folder(&self) -> Option<PathBuf> {
        let folder = self.folder().parent()?.join("security/taskmanager");
        folder.is_dir().then_some(folder)
    }

    /// Returns the options with which a TaskManager on this machine authenticates.
    fn credentials(&self) -> Result<Vec<String>, String> {
        if !host::is_one_machine(&self.members) {
            return Err("processes and containers run on the leader's machine, and the JobManagers have several; set \
                 taskmanager.orchestrator to Kubernetes, or start TaskManagers yourself".to_owned());
        }

        let mut arguments = vec!["--token-file".to_owned(), absolute(&self.token_file)];
        if let Some(folder) = self.security_folder() {
            arguments.extend(["--config".to_owned(), absolute(&folder.join("config.yaml"))]);
        }
        Ok(arguments)
    }
}

fn absolute(path: &Path) -> String {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute.to_string_lossy().into_owned()
}

/// Returns the value of a setting that has a default.
pub(super) fn decimal(config: &Config, name: &str) -> f64 {
    config.text(name).and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// Returns the settings of the orchestrator; `None` if the cluster starts no TaskManagers.
pub(super) fn settings(
    config: &Config,
    options: &InstanceOptions,
) -> Result<Option<OrchestratorSettings>, String> {
    let config = &config.with_defaults();
    let (min_instances, max_instances) = limits(config)?;

    let platform = config.text("taskmanager.orchestrator");
    let (deployment, mut arguments) = match platform {
        Some("Kubernetes") => (
            TaskManagerDeploymentType::Kubernetes(Box::new(kubernetes::settings(config)?)),
            Vec::new(),
        ),
        Some("Container") => {
            (TaskManagerDeploymentType::Container(docker(config, options)?), options.credentials()?)
        }
        None if options.shared_folder.is_none() => return Ok(None),
        _ => {
            let mut arguments = options.credentials()?;
            if options.shared_folder.is_none() && options.members.len() > 1 {
                return Err("several JobManagers must share the files of their processes; give all the same --instances DIR".to_owned());
            }
            arguments.extend(["--programs".to_owned(), absolute(&options.programs)]);
            (
                TaskManagerDeploymentType::Process(ProcessSettings { folder: options.folder() }),
                arguments,
            )
        }
    };

    // Without a platform, new TaskManagers are like those of `tidegate cluster start`: each may use the whole machine.
    let cores = decimal(config, "taskmanager.cpu.cores");
    let slots = options
        .slots
        .or(config.number("taskmanager.numberOfTaskSlots"))
        .or(platform.map(|_| cores.ceil() as u32));
    if let Some(slots) = slots {
        arguments.extend(["--slots".to_owned(), slots.to_string()]);
    }
    arguments.extend(shared_options(config)?);

    Ok(Some(OrchestratorSettings {
        deployment,
        min_instances: if platform.is_some() { min_instances } else { 0 },
        max_instances,
        instance: InstanceSettings {
            arguments,
            slots: slots.unwrap_or(tidegate::actors::threads::available_cores() as u32),
            memory: platform.and(config.bytes("taskmanager.memory.process.size")),
            millicores: (cores * 1000.0).round() as u64,
        },
    }))
}

/// Returns the options with which TaskManagers get settings of their JobManager. Defaults are left out, as images with an
/// older program don't know the options.
fn shared_options(config: &Config) -> Result<Vec<String>, String> {
    let mut options = Vec::new();

    let fractions = config.memory_fractions().map_err(|error| error.to_string())?;
    if fractions != MemoryFractions::default() {
        options.extend(["--memory-fractions".to_owned(), fractions.to_string()]);
    }

    let ports = super::ports(config);
    if ports != PortRange::default() {
        options.extend(["--ports".to_owned(), ports.to_string()]);
    }
    Ok(options)
}

/// Returns the lowest and the highest number of TaskManagers. Fails if the first is above the second.
fn limits(config: &Config) -> Result<(u32, u32), String> {
    let [min, max] =
        ["min", "max"].map(|end| decimal(config, &format!("taskmanager.instances.{end}")));
    if min > max {
        return Err(format!(
            "invalid taskmanager.instances.min '{min}': expected at most taskmanager.instances.max, which is {max}"
        ));
    }
    Ok((min as u32, max as u32))
}

fn docker(config: &Config, options: &InstanceOptions) -> Result<DockerSettings, String> {
    let socket = config.text("docker.socket").unwrap_or_default();
    if !std::fs::metadata(socket).is_ok_and(|file| file.file_type().is_socket()) {
        return Err(format!(
            "socket of Docker not found at {socket}; start Docker, or set docker.socket"
        ));
    }

    let mut volumes = list(config.text("docker.volumes"));
    for volume in volumes.iter_mut().filter(|volume| !volume.contains(':')) {
        *volume = format!("{0}:{0}", absolute(Path::new(volume)));
    }
    let credentials = options.security_folder().into_iter().chain([options.token_file.clone()]);
    volumes.extend(credentials.map(|path| format!("{0}:{0}:ro", absolute(&path))));

    let image =
        config.text("docker.image").unwrap_or(concat!("tidegate:", env!("CARGO_PKG_VERSION")));
    Ok(DockerSettings {
        socket: socket.into(),
        image: image.to_owned(),
        volumes,
        folder: options.folder(),
    })
}
