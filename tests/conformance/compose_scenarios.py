"""Scripted scenarios for the Compose commands. See `compose_scenario_player.py` for what a step can do."""

from compose_scenario_player import Scenario, service
from compose_shim_scenarios import SHIM_SCENARIOS

PORTS = Scenario(
    {name: {"services": {"web": service(name, ports=["8700:80"])}} for name in ("shop", "wiki")},
    r"""
docker compose up -d && eventually 'fetch 8700'
with_port 8700 true
cd ../wiki && docker compose up -d
fetch 8700
cd ../wiki && docker compose down
# The port is free as soon as `stop` returns.
docker compose stop && with_port 8700 true
with_port 8700 docker compose start
docker compose start && eventually 'fetch 8700'
docker compose stop && cd ../wiki && docker compose up -d && eventually 'fetch 8700'
docker compose start
docker compose up -d
docker compose restart
fetch 8700
# A start that failed is not retried when the port becomes free.
cd ../wiki && docker compose stop && sleep 3 && with_port 8700 true
docker compose start && eventually 'fetch 8700'
# A container that exits by itself, or is killed, releases its port too.
docker compose kill -s USR1 && eventually 'with_port 8700 true'
cd ../wiki && docker compose start && eventually 'fetch 8700'
cd ../wiki && docker compose kill && eventually 'with_port 8700 true'
docker compose up -d && eventually 'fetch 8700'
docker compose port web 80
docker compose down && with_port 8700 true
with_port 8700 docker compose up -d
docker compose up -d && eventually 'fetch 8700'
""",
)

ENGINE_RESTARTS = Scenario(
    {
        "shop": {
            "services": {
                "plain": service("plain", ports=["8700:80"]),
                "portless": service("portless"),
                "always": service("always", restart="always", ports=["8701:80"]),
                "unless": service("unless", restart="unless-stopped"),
                "failure": service("failure", restart="on-failure"),
                "once": service("once", command=["sh", "-c", "echo ran >> /out/runs"], volumes=["./out:/out"]),
            }
        },
        "wiki": {"services": {"web": service("wiki", ports=["8700:80"])}},
    },
    r"""
docker compose up -d && eventually 'fetch 8700' && eventually 'fetch 8701'
docker compose exec -T plain sh -c 'echo kept > /mark'
restart the engine
eventually 'fetch 8701' && sleep 3 && with_port 8700 true
docker compose ps --services
docker compose logs --no-log-prefix plain
docker compose logs --no-log-prefix once portless
cd ../wiki && docker compose up -d && eventually 'fetch 8700'
cat out/runs
restart the engine
docker compose start plain && eventually 'fetch 8700'
docker compose exec -T plain cat /mark
docker compose logs --no-log-prefix plain
docker compose up -d && eventually 'test $(wc -l < out/runs) = 2'
docker compose stop unless plain
restart the engine
eventually 'fetch 8701' && cat out/runs
# Only `always` overrides an explicit stop.
docker compose stop
restart the engine
docker compose down
restart the engine
""",
)

PROFILES = Scenario(
    {
        "shop": {
            "services": {
                "db": service("db", volumes=["data:/data"]),
                "web": service("web", volumes=["uploads:/data"]),
                "setup": service("setup", command=["echo", "done"], profiles=["setup"]),
                "debug": service("debug", profiles=["debug"], volumes=["uploads:/data"], depends_on=["db"]),
            },
            "volumes": {"data": {}, "uploads": {}},
        }
    },
    r"""
docker compose config --services | sort && docker compose config --profiles
docker compose up -d && for name in db web; do docker compose exec -T $name touch /data/mark; done
docker compose down --volumes db
docker compose up -d && for name in db web; do echo $name $(docker compose exec -T $name ls /data); done
docker compose up setup > /dev/null
docker compose down -v
docker volume ls -q | sort
docker compose up -d && for name in db web; do echo $name $(docker compose exec -T $name ls /data); done
docker compose --profile debug up -d && docker compose exec -T debug touch /data/mark
docker compose stop
docker compose start
COMPOSE_PROFILES=debug docker compose stop
docker compose up -d debug
docker compose up -d --remove-orphans
docker compose run --rm -T setup
# The service in the inactive profile keeps running, and keeps its volume.
docker compose down --volumes
docker volume ls -q | sort
docker compose exec -T debug ls /data
docker compose --profile '*' down -v
docker volume ls -q | sort
""",
)

EXEC = Scenario(
    {"shop": {"services": {"web": service("web"), "worker": service("worker", user="app", working_dir="/srv")}}},
    r"""
docker compose up -d
docker compose exec -T worker sh -c 'id; echo $HOME $PWD'
docker compose exec -T -u root worker sh -c 'id; echo $HOME $PWD; touch /etc/written; chown app /etc/written'
docker compose exec -T -u 0 worker sh -c 'id; echo $HOME'
docker compose exec -T -u app web sh -c 'id; echo $HOME $USER; touch ~/file; stat -c %u:%g ~/file'
docker compose exec -T -u app web touch /etc/denied
docker compose exec -T -u app web grep CapEff /proc/self/status
docker compose exec -T -u root worker grep CapEff /proc/self/status
docker compose exec -T -u daemon web sh -c 'id; echo $HOME'
docker compose exec -T -u 1000 web sh -c 'id; echo $HOME'
docker compose exec -T -u 1234 web sh -c 'id; echo $HOME'
docker compose exec -T -u 1000:0 web sh -c 'id; echo $HOME'
docker compose exec -T -u 1234:5678 web sh -c 'id; echo $HOME'
docker compose exec -T -u app:staff web sh -c 'id; echo $HOME'
docker compose exec -T --user=app:29 web id
docker compose exec -T -u '' worker id
docker compose exec -T -u missing web true > /dev/null
docker compose exec -T -u app:missing web true > /dev/null
# Entrypoints such as Laravel Sail's change the user's ID after the container starts.
docker compose exec -T web sed -i 's|^app:x:1000:1000::/home/app|app:x:1500:1000::/srv|' /etc/passwd
docker compose exec -T -u app web sh -c 'id; echo $HOME'
docker compose exec -T web sh -c 'echo late:x:1600:29::/tmp:/bin/sh >> /etc/passwd; echo new:x:77:late >> /etc/group'
docker compose exec -T -u late web sh -c 'id; echo $HOME'
docker compose exec -T -e 'ONE=a b' -e TWO=c=d -e EMPTY= -e NAME=other web sh -c 'echo "$ONE|$TWO|${EMPTY-unset}|$NAME"'
PASSED=on docker compose exec -T -e PASSED -e MISSING web sh -c 'echo "$PASSED|${MISSING-unset}"'
docker compose exec -T -u app -e HOME=/tmp -w /etc web sh -c 'echo $HOME; pwd'
docker compose exec -T -w /missing web true > /dev/null
docker compose exec -T -w relative web true > /dev/null
docker compose exec -d -u app -w /tmp -e WORD=late web sh -c 'sleep 2; echo $WORD $(id -u) > detached; sleep 600'
eventually 'docker compose exec -T web cat /tmp/detached'
docker compose exec -d web false
docker compose exec -d web missing > /dev/null
docker compose exec -T web missing > /dev/null
docker compose exec -T -u app web missing > /dev/null
docker compose exec -T web /etc/passwd > /dev/null
echo typed | docker compose exec -T -u app web sh -c 'cat; echo warned >&2; exit 42' 2> errors; echo $?; cat errors
echo typed | docker compose exec -T -u app web sh -c 'cat /dev/stdin > /dev/stdout'
docker compose exec -T web sh -c 'kill -TERM $$'
# None of the flags depends on a program in the image.
docker compose exec -T web rm /bin/sh /bin/env /bin/su /bin/kill
docker compose exec -T -u 1234 -w /tmp -e WORD=hi web busybox ash -c 'echo $(id -u) $PWD $WORD'
docker compose kill -s USR1 web
docker compose exec -T web true
""",
)

# The typed commands contain extra quotes, so that their echo in the terminal does not look like their output.
TERMINALS = Scenario(
    {
        "shop": {
            "services": {
                "db": service("db"),
                "web": service("web", depends_on=["db"]),
                "test": service("test", command=["sh", "-c", "sleep 1; exit 3"], depends_on=["db"], profiles=["test"]),
            }
        }
    },
    r"""
terminal 'docker compose up web' 'web started' '\x03'
    | grep -oE '\[(web|db) [^]]*\]|[a-z]+-1 exited with code [0-9]+'
docker compose up -d
terminal 'docker compose exec -u app web sh' '$ ' 'sh -c "echo slee""ping; exec sleep 100"\n' sleeping '\x03'
    '$ ' 'echo "<""$? $(id -un) $HOME>"; exit 5\n' | grep -oE '<[0-9].*>|\[exit.*|job control'
terminal 'docker compose exec -u app web sh' '$ ' 'sh -c "echo slee""ping; exec sleep 100"\n' sleeping '\x1a'
    '$ ' 'exit\n' 'stopped jobs' 'exit 6\n' | grep -oE 'Stopped|\[exit.*|job control'
terminal 'docker compose exec -u app web sh -c "echo sleeping; exec sleep 100"' sleeping '\x03' | tail -1
terminal 'docker compose exec -u app web sh -c "sleep 1; stty size; echo \$TERM; stat -c %U \$(tty)"'
terminal 'docker compose exec -T web tty'
terminal 'docker exec -it -u app shop-web-1 sh' '$ ' 'sh -c "echo slee""ping; exec sleep 100"\n' sleeping '\x03'
    '$ ' 'echo "<""$? $(id -un)>"\n' 'app>' 'exit 5\n' | grep -oE '<[0-9].*>|\[exit.*|job control'
terminal 'docker exec shop-web-1 tty'
terminal 'docker compose run --rm -u app web sh -c "read -p name: line; echo \"<\$line>\"; exit 4"' name: 'typed\n'
    | grep -oE '<.*>|\[exit.*'
terminal 'docker compose run --rm web sh -c "trap \"exit 9\" INT; echo sleeping; sleep 100"' sleeping '\x03' | tail -1
terminal 'docker run --rm -it scenario:1 sh -c "trap \"exit 9\" INT; echo sleeping; sleep 100"' sleeping '\x03'
    | tail -1
terminal 'docker compose logs -f db' 'db started' '\x03' | tail -1
# An aborted `up` stops only the services that it names.
docker compose up --exit-code-from test test > /dev/null
docker compose --profile test down
docker compose up --exit-code-from test test > /dev/null
docker compose --profile test down
terminal 'docker compose up' 'web started' '\x03'
    | grep -oE '\[(web|db) got [^]]*\]|[a-z]+-1 exited with code [0-9]+' | sort
# With its interactive menu, which `steer` does not have, Docker Compose exits with 0 after Ctrl-C.
terminal 'docker compose up --menu=false db' 'db started' '\x03' | tail -1
""",
)

LIFECYCLE = Scenario(
    {
        "shop": {
            "services": {
                "db": service("db", volumes=["data:/data", "/srv"]),
                "web": service("web", ports=["127.0.0.1:8700:80"], depends_on=["db"]),
            },
            "volumes": {"data": {}},
        }
    },
    r"""
docker compose create && with_port 8700 true
docker compose ps -q | wc -l; docker compose ps -aq | wc -l; docker compose logs
docker volume ls -q | grep shop_
docker compose start && eventually 'fetch 8700'
docker compose create
docker compose down
docker compose up --no-start web
docker compose start db
docker compose up -d && eventually 'fetch 8700'
docker compose top web | awk 'NR == 1 { $1 = $1; print }'
docker compose top | grep -oE 'httpd -f.*|/bin/sh /bin/serve' | sed 's/ *$//' | sort
docker compose pause web
fetch 8700 || echo no answer
docker compose exec -T web true
docker compose ps --format '{{.Service}} {{.State}}'; docker compose ps --status paused --services
docker compose pause web # again
docker compose unpause web && fetch 8700
docker compose unpause web # again
docker compose pause
docker compose stop web
docker compose down
docker compose up -d && eventually 'fetch 8700'
docker compose kill -s HUP web && eventually 'docker compose logs --no-log-prefix web | grep HUP'
docker compose kill -s NOTHING web
docker compose kill -s SIGUSR1 web
docker compose start web && eventually 'fetch 8700'
docker compose kill -s 15 web
docker compose top web
docker compose exec -T db touch /data/mark /srv/mark
docker compose up -d --force-recreate && docker compose exec -T db ls /data /srv
docker compose up -d -V && docker compose exec -T db ls /data /srv
docker compose exec -T db touch /srv/mark
docker compose up -d --force-recreate --renew-anon-volumes db && docker compose exec -T db ls /data /srv
docker compose create --force-recreate web
docker compose rm -f > /dev/null
""",
)

LISTINGS = Scenario(
    {
        "shop": {
            "services": {
                "db": service("db", healthcheck={"test": ["CMD", "true"], "interval": "1s", "retries": 100}),
                "web": service("web", ports=["127.0.0.1:8700:80"], labels={"tier": "front"}),
                "once": service("once", command=["sh", "-c", "exit 3"]),
            }
        }
    },
    r"""
docker compose > /dev/null
# The build of Docker Compose that this suite uses reports its version as "dev", so only the format is compared.
docker compose version --short | wc -w
docker compose version | grep -c '^Docker Compose version'
docker-compose --version | grep -c '^Docker Compose version'
docker compose version --format json | grep -c '"version":'
docker-compose up -d && eventually 'docker compose ps db | grep -o "(healthy)"'
docker compose --ansi never --progress plain --compatibility ps --services
docker compose ps | awk 'NR == 1 { $1 = $1; print }'
docker compose ps -a --format '{{.Name}} {{.Service}} {{.Project}} {{.State}} {{.ExitCode}} {{.Health}} {{.Image}}'
docker compose ps --format '{{.Names}}\t{{.Ports}}'
docker compose ps -a --format 'table {{.Service}}\t{{.State}}'
docker compose ps -a --format '{{.Status}}' | grep -oE '^Up|\(healthy\)|^Exited \(3\)'
docker compose ps --format '{{json .Service}} {{upper .State}} {{.Label "tier"}}'
docker compose ps --format '{{range .Publishers}}{{.URL}} {{.PublishedPort}} {{.TargetPort}}{{end}}' web
docker compose ps --format '{{if eq .Health "healthy"}}ok{{else}}unknown{{end}}'
docker compose ps --format '{{.Missing}}'
docker compose ps --format '{{.Name'
docker compose ps --filter status=running --services
docker compose ps -a --filter status=exited --format '{{.Name}}'
docker compose ps --status exited --services
docker compose ps missing
docker compose ls -q
mkdir backend && touch backend/.env && cd backend && docker compose ps --services
""",
)

SCENARIOS = {
    "ports": PORTS,
    "restarts": ENGINE_RESTARTS,
    "profiles": PROFILES,
    "exec": EXEC,
    "terminals": TERMINALS,
    "lifecycle": LIFECYCLE,
    "listings": LISTINGS,
} | SHIM_SCENARIOS
