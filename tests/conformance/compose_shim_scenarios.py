"""Scripted scenarios that compare the `docker` shim with Docker's own client."""

from compose_scenario_player import Scenario, service

PROJECTS: dict[str, dict[str, object]] = {
    "shop": {
        "services": {
            "db": service(
                "db",
                container_name="shop_db",
                volumes=["data:/data"],
                restart="unless-stopped",
                healthcheck={"test": ["CMD", "true"], "interval": "1s", "retries": 100},
            ),
            "web": service("web", ports=["127.0.0.1:8700:80"], labels={"tier": "front"}, volumes=["./site:/site:ro"]),
            "once": service("once", command=["sh", "-c", "seq 3; sleep 1; echo warned >&2; exit 3"]),
        },
        "volumes": {"data": {}},
    },
    "wiki": {"services": {"web": service("wiki")}},
}
START = """
docker compose up -d && (cd ../wiki && docker compose up -d) && eventually 'fetch 8700'
    && eventually 'docker compose ps db | grep -o "(healthy)"' && eventually 'docker compose ps -a | grep -o Exited'
"""

QUERIES = r"""
docker --version | grep -cE '^Docker version [0-9]+\.[0-9]+'
docker version > /dev/null
docker version --format '{{.Server.Version}} {{.Client.Version}}' | grep -cE '^[0-9]+\.[0-9]+\S* [0-9]+\.[0-9]+'
docker version -f '{{.Server.Os}}/{{.Server.Arch}}' | grep -cE '^linux/(amd|arm)64$'
docker info > /dev/null
docker info --format '{{.OSType}} {{.Containers}} {{.ContainersRunning}} {{.ContainersStopped}}'
docker info --format '{{.Swarm.LocalNodeState}}'
test "$(docker info -f '{{.Architecture}} {{.NCPU}}')" = "$(uname -m) $(nproc)"
docker info -f '{{.MemTotal}} {{.ServerVersion}}' | grep -cE '^[0-9]+ [0-9]+\.'
docker info -f '{{println .SecurityOptions}}' | grep -c rootless
docker ps | awk 'NR == 1 { $1 = $1; print }'
docker ps -q | grep -cE '^[0-9a-f]{12}$'
docker ps -aq --no-trunc | awk '{ print length }' | uniq
docker ps -a --format '{{.Names}} {{.Image}} {{.State}} {{.Ports}}' | sort
docker ps -a --format '{{.Names}} {{.Networks}}' | sort
docker ps -a -f name=once --format '{{.Command}}'; docker ps -a -f name=once --no-trunc --format '{{.Command}}'
docker ps -f name=shop_db --format '{{.Command}}'
docker ps --filter name=shop-web --format 'table {{.Names}}\t{{.Image}}'
docker ps -f name=web --format '{{.Names}} {{.Label "com.docker.compose.project"}} {{.Label "tier"}}' | sort
docker ps -f 'name=^shop_db$' --format '{{.Names}}'; docker ps -f 'name=^/shop_db$' --format '{{.Names}}'
docker ps -a -f label=com.docker.compose.project=shop -f label=com.docker.compose.service=web --format '{{.Names}}'
docker ps -f label=tier --format '{{.Names}}'
docker ps -f status=exited --format '{{.Names}} {{.Status}}' | cut -d' ' -f1-3
docker ps -f health=healthy --format '{{.Names}}'
docker ps -f ancestor=scenario:1 -q | wc -l
docker ps -f publish=8700 --format '{{.Names}}'
docker ps -f volume=shop_data --format '{{.Names}}'
docker ps -f id=$(docker compose ps -q web) --format '{{.Names}}'
docker ps -f name=missing -q
docker ps -f nothing=1
docker ps -f name=shop_db --format '{{json .}}' | grep -oE '"(Names|State|Image)":"[^"]*"' | sort
docker container ls --format '{{.Names}}' | sort
docker inspect -f '{{.Name}} {{.State.Status}} {{.State.Running}} {{.State.ExitCode}}' shop_db shop-once-1
docker inspect --format '{{.State.Health.Status}} {{json .State.Health.Status}}' $(docker compose ps -q db)
docker inspect -f '{{if .State.Health}}{{.State.Health.Status}}{{else}}none{{end}}' shop-web-1
docker inspect -f '{{.Config.Image}} {{.RestartCount}}' shop_db; docker inspect -f '{{json .Config.Cmd}}' shop-once-1
docker inspect -f '{{.HostConfig.RestartPolicy.Name}}' shop_db
docker inspect -f '{{index .Config.Labels "com.docker.compose.service"}} {{.Config.Labels.tier}}' shop-web-1
docker inspect -f '{{index .Config.Labels "com.docker.compose.project.working_dir"}}' shop-web-1
docker inspect -f '{{range .Config.Env}}{{println .}}{{end}}' shop-web-1 | sort
docker inspect -f '{{(index (index .NetworkSettings.Ports "80/tcp") 0).HostPort}}' shop-web-1
docker inspect -f '{{json .NetworkSettings.Ports}}' shop-web-1
docker inspect -f '{{range $name, $_ := .NetworkSettings.Networks}}{{$name}}{{end}}' shop-web-1
docker exec shop_db wget -qO- $(docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' shop-web-1)
docker inspect -f '{{range .Mounts}}{{.Type}} {{.Name}} {{.Destination}} {{.RW}}{{end}}' shop_db
docker inspect -f '{{range .Mounts}}{{.Type}} {{.Source}} {{.Destination}} {{.RW}}{{end}}' shop-web-1
test "$(docker inspect -f '{{.Id}}' shop_db)" = "$(docker compose ps -q db)"
docker inspect shop_db | python3 -c 'import json, sys; print([it["State"]["Status"] for it in json.load(sys.stdin)])'
docker container inspect -f '{{.State.Paused}}' shop_db; docker inspect --type container -f '{{.Name}}' shop_db
docker inspect missing
docker inspect -f '{{.Name}}' shop_db missing
value=$(docker inspect -f '{{.State.Missing}}' shop_db); echo "$? <$value>"
docker logs shop-web-1
docker logs shop-once-1 2>&1
docker logs shop-once-1 2> /dev/null
docker logs --tail 2 shop-once-1 2>&1; docker logs -n 0 shop-once-1 2>&1; docker logs --tail all shop-once-1 2>&1
docker logs -f shop-once-1 2>&1
docker logs -t shop-web-1 | grep -cE '^[0-9-]{10}T[0-9:.]+Z \[web started\]$'
docker logs --since 1h shop-web-1; docker logs --since 2999-01-01T00:00:00Z shop-web-1
docker logs missing
"""

FILES = r"""
docker exec shop-web-1 sh -c 'echo $NAME; exit 4'
docker exec $(docker compose ps -q db) sh -c 'echo $NAME'; docker exec $(docker ps -qf name=wiki) sh -c 'echo $NAME'
echo typed | docker exec -i shop_db cat
echo typed | docker exec shop_db cat
echo typed | docker exec -it shop_db cat
docker exec -t shop_db sh -c 'test -t 1 && echo terminal'
echo FILED=yes > vars && docker exec -u app:staff -w /tmp -e A=b --env-file vars shop_db sh -c 'id; echo $PWD $A $FILED'
docker exec -d shop_db touch /detached && eventually 'docker exec shop_db ls /detached'
docker exec shop_db missing > /dev/null
docker exec shop-once-1 true
docker exec missing true
mkdir -p notes/deep && echo one > notes/first && echo two > notes/deep/second && chmod 750 notes/first
docker cp notes/first shop_db:/data && docker exec shop_db stat -c '%n %a %u' /data/first
docker cp notes/first shop_db:/data/renamed && docker exec shop_db cat /data/renamed
docker cp notes shop_db:/data && docker cp notes shop_db:/data/new && docker cp notes/. shop_db:/data/new/deep
docker exec shop_db find /data -type f | sort
docker cp shop_db:/data/notes back && docker cp shop_db:/data/notes back && find back -type f | sort
docker cp shop_db:/data/first . && stat -c '%n %a' first
docker cp shop_db:/data/notes - | tar t | sort
tar c notes | docker cp - shop_db:/tmp && docker exec shop_db cat /tmp/notes/first
docker cp shop_db:/missing .
docker cp notes/first shop_db:/missing/
docker cp shop-once-1:/srv/seed.txt . && cat seed.txt
docker volume ls | tr -s ' '; docker volume ls -q
docker volume ls --format '{{.Name}} {{.Driver}}' -f label=com.docker.compose.project=shop
docker volume ls -q -f name=data; docker volume ls -q -f name=missing; docker volume ls -q -f dangling=true
docker volume inspect -f '{{.Name}} {{.Driver}} {{index .Labels "com.docker.compose.volume"}}' shop_data
cat "$(docker volume inspect -f '{{.Mountpoint}}' shop_data)/first"
docker volume inspect missing
docker volume rm shop_data
docker volume rm missing
docker volume rm -f missing > /dev/null
docker compose down && docker volume ls -q -f dangling=true
docker volume rm shop_data && docker volume ls -q
docker compose up -d db && docker exec shop_db ls /data
"""

RUNS = r"""
docker run --rm scenario:1 sh -c 'echo out; echo warned >&2; exit 4' 2> errors; echo $?; cat errors
echo typed | docker run --rm -i scenario:1 cat
echo typed | docker run --rm scenario:1 cat
echo FILED=yes > vars
    && PASSED=on docker run --rm -e A=b -e PASSED --env-file vars scenario:1 sh -c 'echo $A $PASSED $FILED'
docker run --rm -e 'PRICE=$5 ${X}' scenario:1 sh -c 'echo "$PRICE" "$1"' sh '$(PRICE) $$'
docker run --rm -u app -w /tmp scenario:1 sh -c 'id; echo $HOME $PWD'
docker run --rm -u 1234:5678 --hostname box scenario:1 sh -c 'id; hostname'
docker run --rm --entrypoint echo scenario:1 one --two
docker run --rm --entrypoint '' scenario:1 echo plain
docker run --rm scenario:1 missing
docker run --rm --pull never missing:1
docker run --rm -v "$PWD:/work" -w /work scenario:1 sh -c 'echo made > made' && cat made
docker run --rm -v "$PWD:/work:ro" scenario:1 touch /work/denied
docker run --rm --mount "type=bind,source=$PWD,target=/work" scenario:1 cat /work/made
# Backing up and restoring a project's volume.
docker exec shop_db sh -c 'echo saved > /data/file'
docker run --rm -v shop_data:/data -v "$PWD:/backup" scenario:1 tar cf /backup/data.tar -C /data . && tar tf data.tar
docker run --rm -v shop_data:/data scenario:1 sh -c 'echo restored > /data/file' && docker exec shop_db cat /data/file
docker run --rm --volumes-from shop_db scenario:1 cat /data/file
docker run --rm --network shop_default scenario:1 sh -c 'wget -qO- web; wget -qO- shop_db'
docker run --rm --network host scenario:1 wget -qO- 127.0.0.1:8700
docker volume create cache && docker volume create cache && docker volume ls -q | sort
docker run --rm -v cache:/cache scenario:1 touch /cache/file && docker run --rm -v cache:/other scenario:1 ls /other
docker run --rm -v implicit:/srv scenario:1 ls /srv && docker volume ls -q | sort
docker volume rm cache implicit
docker ps -a --format '{{.Names}}' | sort
docker run --name kept scenario:1 sh -c 'echo once; exit 2'
docker ps -a -f name=kept --format '{{.Names}} {{.State}}'; docker logs kept
docker inspect -f '{{.State.ExitCode}}' kept
docker run --name kept scenario:1 true
docker run -d --name side -e NAME=side -p 8701:80 -l tier=side scenario:1 > id && eventually 'fetch 8701'
docker exec $(cat id) sh -c 'echo $NAME'; docker ps -f label=tier=side --format '{{.Names}} {{.State}}'
docker run --rm -p 8701:80 scenario:1 true
"""

SHIM_SCENARIOS = {
    "shim-queries": Scenario(PROJECTS, START + QUERIES),
    "shim-files": Scenario(PROJECTS, START + FILES),
    "shim-run": Scenario(PROJECTS, START + RUNS),
}
