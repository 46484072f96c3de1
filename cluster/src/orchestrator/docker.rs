//! Runs TaskManagers as containers of a Docker engine. They use the network of its machine.

use super::http::{Api, Response};
use super::{
    Call, InstancePhase, InstanceSettings, InstanceSpec, InstanceStatus, Orchestrator,
    OrchestratorError, block_on, elements, short_hash, text,
};
use reqwest::Method;
use rustix::process::{getgid, getuid};
use serde_json::{Value, json};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use tidegate_actors::private_file;

const CLUSTER_LABEL: &str = "tidegate.cluster";
const INSTANCE_LABEL: &str = "tidegate.instance";
const TEMPLATE_LABEL: &str = "tidegate.template";

/// The bytes before each line of a log: its stream and its length.
const LOG_HEADER_BYTES: usize = 8;

/// The file that names the engine's socket for `tidegate cluster stop`.
const SOCKET_FILE: &str = "docker-socket";

/// The settings of TaskManagers in Docker.
#[derive(Clone, Debug, Default)]
pub struct DockerSettings {
    /// The socket of the engine.
    pub socket: PathBuf,
    /// An image with the `tidegate` command. The engine must have it.
    pub image: String,
    /// The mounts of each container, as for `docker run --volume`.
    pub volumes: Vec<String>,
    /// The folder that [`remove_containers`] reads.
    pub folder: PathBuf,
}

pub(super) struct Docker {
    settings: DockerSettings,
    instance: InstanceSettings,
    /// Distinguishes the containers of this cluster from those of others on the same engine.
    cluster: String,
    api: Api,
}

impl Docker {
    pub fn new(
        settings: DockerSettings,
        instance: InstanceSettings,
        token: &str,
    ) -> Result<Self, OrchestratorError> {
        let client = reqwest::Client::builder().unix_socket(settings.socket.clone());
        let name = format!("Docker at {}", settings.socket.display());
        Ok(Docker {
            api: Api::new(name, client.tls_certs_only([]))?,
            cluster: format!("tidegate-{}", short_hash(token)),
            settings,
            instance,
        })
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        content: Option<&Value>,
        tolerated: &[u16],
    ) -> Result<Response, OrchestratorError> {
        // New engines reject old versions of the API, and an engine may be upgraded while its containers run.
        let ping = self.api.send(self.api.client.get("http://docker/_ping"), None, &[]).await?;
        let version = ping
            .headers
            .get("api-version")
            .and_then(|value| value.to_str().ok())
            .ok_or_else(|| self.api.invalid("the header Api-Version"))?;

        let url = format!("http://docker/v{version}/{path}");
        self.api.send(self.api.client.request(method, url), content, tolerated).await
    }

    fn container(&self, spec: &InstanceSpec) -> Value {
        json!({
            "Image": self.settings.image,
            "Entrypoint": ["tidegate"],
            "Cmd": self.instance.command(spec, &format!("/tmp/{}-{}", self.cluster, spec.name)),
            // Only this user can read the token and the certificates.
            "User": format!("{}:{}", getuid().as_raw(), getgid().as_raw()),
            "WorkingDir": "/tmp",
            "Env": ["HOME=/tmp"],
            "Volumes": { "/tmp": {} },
            "Labels": { CLUSTER_LABEL: self.cluster, INSTANCE_LABEL: spec.name },
            "StopTimeout": 120,
            "HostConfig": {
                "NetworkMode": "host",
                "Binds": self.settings.volumes,
                "Memory": self.instance.memory,
                "NanoCpus": self.instance.millicores * 1_000_000,
                "ReadonlyRootfs": true,
                "CapDrop": ["ALL"],
                "SecurityOpt": ["no-new-privileges"],
            },
        })
    }

    /// Lets a container run as this user of the machine, although the engine maps ids to others.
    async fn map_user(&self, container: &mut Value) -> Result<(), OrchestratorError> {
        // A proxy in front of the socket may allow only requests about containers.
        let engine = self.call(Method::GET, "info", None, &[403]).await?.json;
        let has = |option: &str| {
            elements(&engine["SecurityOptions"]).iter().any(|enabled| enabled == option)
        };

        if has("name=rootless") {
            container["User"] = "0:0".into();
        } else if has("name=userns") {
            container["HostConfig"]["UsernsMode"] = "host".into();
        }
        Ok(())
    }

    /// Returns the last line of a container's log, if the engine has it.
    async fn last_line(&self, name: &str) -> Option<String> {
        let path =
            format!("containers/{}-{name}/logs?stdout=true&stderr=true&tail=1", self.cluster);
        let log = self.call(Method::GET, &path, None, &[]).await.ok()?.body;
        Some(self.api.printable(&String::from_utf8_lossy(log.get(LOG_HEADER_BYTES..)?)))
    }

    fn status(&self, container: &Value) -> InstanceStatus {
        let message = self.api.printable(text(&container["Status"]));
        let phase = match text(&container["State"]) {
            "created" => InstancePhase::Incomplete,
            "running" | "paused" | "restarting" => InstancePhase::Running,
            _ if message.starts_with("Exited (0)") => InstancePhase::Stopped,
            _ => InstancePhase::Failed,
        };

        InstanceStatus {
            name: text(&container["Labels"][INSTANCE_LABEL]).to_owned(),
            phase,
            // The rest is the time since the exit, which would make each message a new one.
            message: message.split_inclusive(')').next().unwrap_or_default().to_owned(),
            template_hash: text(&container["Labels"][TEMPLATE_LABEL]).to_owned(),
            ..InstanceStatus::default()
        }
    }
}

impl Orchestrator for Docker {
    fn template_hash(&self) -> Call<'_, String> {
        Box::pin(async { Ok(short_hash(&self.container(&InstanceSpec::default()).to_string())) })
    }

    fn list_instances(&self) -> Call<'_, Vec<InstanceStatus>> {
        Box::pin(async {
            let filters = json!({ "label": [format!("{CLUSTER_LABEL}={}", self.cluster)] });
            let path = format!("containers/json?all=true&filters={filters}");
            let listed = self.call(Method::GET, &path, None, &[]).await?.json;
            if !listed.is_array() {
                return Err(self.api.invalid("a list of containers"));
            }

            let mut statuses: Vec<_> =
                elements(&listed).iter().map(|container| self.status(container)).collect();
            for status in statuses.iter_mut().filter(|status| status.phase == InstancePhase::Failed)
            {
                if let Some(line) = self.last_line(&status.name).await {
                    status.message += &format!(": {line}");
                }
            }
            Ok(statuses)
        })
    }

    fn create_instance<'a>(&'a self, spec: &'a InstanceSpec) -> Call<'a, ()> {
        Box::pin(async {
            let file = self.settings.folder.join(SOCKET_FILE);
            private_file::write(&file, self.settings.socket.as_os_str().as_bytes()).map_err(
                |error| {
                    OrchestratorError::Rejected(format!(
                        "could not write {}: {error}",
                        file.display()
                    ))
                },
            )?;

            let name = format!("{}-{}", self.cluster, spec.name);
            let mut container = self.container(spec);
            self.map_user(&mut container).await?;
            container["Labels"][TEMPLATE_LABEL] = self.template_hash().await?.into();

            // A repeated call finds that the container exists (409), or that it runs (304).
            let create = format!("containers/create?name={name}");
            let start = format!("containers/{name}/start");
            self.call(Method::POST, &create, Some(&container), &[409]).await?;
            self.call(Method::POST, &start, None, &[304]).await.map(drop)
        })
    }

    fn delete_instance<'a>(&'a self, name: &'a str) -> Call<'a, ()> {
        Box::pin(async move {
            let path = format!("containers/{}-{name}?force=true&v=true", self.cluster);
            // 409: its removal is in progress.
            self.call(Method::DELETE, &path, None, &[404, 409]).await.map(drop)
        })
    }
}

/// Removes the containers of the stopped cluster with this [folder](DockerSettings::folder) and token. Returns their number.
pub fn remove_containers(folder: &Path, token: &str) -> Result<usize, OrchestratorError> {
    let file = folder.join(SOCKET_FILE);
    let Ok(socket) = std::fs::read_to_string(&file) else {
        return Ok(0);
    };

    let settings = DockerSettings { socket: socket.into(), ..DockerSettings::default() };
    let docker = Docker::new(settings, InstanceSettings::default(), token)?;
    block_on(async {
        let containers = docker.list_instances().await?;
        for container in &containers {
            docker.delete_instance(&container.name).await?;
        }
        let _ = std::fs::remove_file(file);
        Ok(containers.len())
    })
}
