package container

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/shell"
)

// startCommand returns the container's entrypoint and command: from the Compose file, else from Docker, else the image family's default.
func (b *Broker) startCommand() (entrypoint, command []string) {
	if b.Entrypoint != nil { // setting an entrypoint clears the image's command
		return b.Entrypoint, b.Command
	}
	img := b.family()
	entrypoint = img.entrypoint
	command = img.command
	if b.docker != nil && len(b.docker.Entrypoint)+len(b.docker.Command) > 0 {
		entrypoint = b.docker.Entrypoint
		command = b.docker.Command
	}
	if b.Command != nil {
		command = b.Command
	}
	return entrypoint, command
}

// invocation is the part of the container's command line that starts the broker. More arguments can be appended to it.
type invocation struct {
	args     []string
	isDirect bool // the command runs kafka-server-start.sh itself, not the image's start script
	// words is the whole command line. If words[scriptIndex] is a shell script, the broker's arguments are its bytes from argsStart up to
	// argsEnd. Otherwise scriptIndex is -1, and the arguments follow words[:prefixLen].
	words                         []string
	scriptIndex                   int
	argsStart, argsEnd, prefixLen int
}

var serverStart = regexp.MustCompile(`kafka-server-start(\.sh)?["']?(\s|$)`)

// invocation locates the broker's arguments. It returns nil if the image's start script accepts no arguments.
func (b *Broker) invocation() *invocation {
	img := b.family()
	words := slices.Concat(b.startCommand())
	if img.flags != nil {
		return findInvocation(words, regexp.MustCompile(`(^|\s)`+img.flags.subcommand+`(\s|$)`), b.Env)
	}
	if c := findInvocation(words, serverStart, b.Env); c != nil {
		c.isDirect = true
		return c
	}
	if img.takesOverrides {
		return findInvocation(words, regexp.MustCompile(`/run\.sh["']?(\s|$)`), b.Env)
	}
	return nil
}

var shellFlag = regexp.MustCompile(`^-[a-z]*c[a-z]*$`)

func findInvocation(words []string, program *regexp.Regexp, env map[string]string) *invocation {
	for i, word := range slices.Backward(words) {
		all := program.FindAllStringIndex(word, -1)
		if all == nil {
			continue
		}
		c := &invocation{words: words, scriptIndex: -1, prefixLen: i + 1, args: words[i+1:]}
		found := all[len(all)-1]
		if slices.ContainsFunc(words[:i], shellFlag.MatchString) {
			c.scriptIndex = i
			c.argsStart = len(strings.TrimRight(word[:found[1]], " \t\r\n"))
			c.args, c.argsEnd = shellWords(word[c.argsStart:], env)
			c.argsEnd += c.argsStart
		} else { // the entrypoint may split this word at spaces
			c.args = slices.Concat(strings.Fields(word[found[1]:]), c.args)
			c.words = slices.Concat(words[:i], strings.Fields(word[:found[1]]))
			c.prefixLen = len(c.words)
		}
		return c
	}
	return nil
}

// A shell word consists of plain characters, escapes and quoted text, and ends at an operator.
var (
	shellPart = regexp.MustCompile(`(?s)\\.|'[^']*'|"(?:\\.|[^"\\])*"|\$\([^)]*\)|[^\s\\'";&|<>()]`)
	shellWord = regexp.MustCompile(`^(?:[ \t]|\\\r?\n)+((?:` + shellPart.String() + `)+)`)
	shellText = regexp.MustCompile(`(?s)\\.|'[^']*'|"|[^\\'"]+`)
)

// shellWords reads the arguments at the beginning of a script, and returns where the last one ends.
func shellWords(script string, env map[string]string) (words []string, end int) {
	for {
		found := shellWord.FindStringSubmatch(script[end:])
		if found == nil || found[1][0] == '#' || strings.TrimSpace(found[1]) == `\` {
			return words, end
		}
		if next := script[end+len(found[0]):]; len(found[1]) == 1 && strings.HasPrefix(next, ">") {
			return words, end // a file descriptor, as in 2>&1
		}
		end += len(found[0])
		words = append(words, shellText.ReplaceAllStringFunc(found[1], func(part string) string {
			switch part[0] {
			case '\\':
				return strings.TrimSuffix(part[1:], "\n")
			case '\'', '"':
				return strings.Trim(part, part[:1])
			}
			return expand(part, func(name string) string { return env[name] })
		}))
	}
}

// expand fills in $NAME, ${NAME} and ${NAME:-DEFAULT}.
func expand(text string, value func(string) string) string {
	return os.Expand(text, func(name string) string {
		name, fallback, _ := strings.Cut(name, ":-")
		return cmp.Or(value(name), fallback)
	})
}

// withAppendedArgs returns the command line with more arguments appended for the broker.
func (c *invocation) withAppendedArgs(more []string) []string {
	if c.scriptIndex < 0 {
		return slices.Concat(c.words[:c.prefixLen], c.args, more)
	}
	words := slices.Clone(c.words)
	script := c.words[c.scriptIndex]
	words[c.scriptIndex] = script[:c.argsEnd] + " " + shell.Quote(more...) + script[c.argsEnd:]
	return words
}

// withReplacedArgs returns the command line with the broker's arguments replaced.
func (c *invocation) withReplacedArgs(args []string) []string {
	bare := *c
	bare.args = nil
	if c.scriptIndex >= 0 {
		bare.words = slices.Clone(c.words)
		bare.argsEnd = c.argsStart
		bare.words[c.scriptIndex] = c.words[c.scriptIndex][:c.argsStart] + c.words[c.scriptIndex][c.argsEnd:]
	}
	return bare.withAppendedArgs(args)
}

// propertiesFile returns the properties file that is passed to kafka-server-start.sh.
func (c *invocation) propertiesFile() string {
	if i := slices.IndexFunc(c.args, func(arg string) bool { return !strings.HasPrefix(arg, "-") }); i >= 0 {
		return c.args[i]
	}
	return ""
}

const overrideFlag = "--override"

func (c *invocation) overrides() kafkaconf.Properties {
	all := kafkaconf.Properties{}
	values, _ := extractFlag(c.args, overrideFlag)
	for _, value := range values {
		key, value, _ := strings.Cut(value, "=")
		all[key] = value
	}
	return all
}

// extractFlag returns the values of a flag, and the other arguments.
func extractFlag(args []string, flag string) (values, rest []string) {
	for i := 0; i < len(args); i++ {
		if value, ok := strings.CutPrefix(args[i], flag+"="); ok {
			values = append(values, value)
		} else if args[i] == flag && i+1 < len(args) {
			i++
			values = append(values, args[i])
		} else {
			rest = append(rest, args[i])
		}
	}
	return values, rest
}

// fields returns the arguments split at spaces, as Redpanda's entrypoint splits them.
func (c *invocation) fields() []string {
	if c.scriptIndex >= 0 {
		return c.args
	}
	return strings.Fields(strings.Join(c.args, " "))
}

// flagSettings translates the flags of a broker other than Kafka (such as Redpanda) to Kafka settings.
func (b *Broker) flagSettings() (kafkaconf.Properties, error) {
	f := b.family().flags
	invocation := b.invocation()
	if invocation == nil {
		return nil, fmt.Errorf("the command of the container %q does not have the word %s, so the broker's address cannot be changed: "+
			"start the broker with this subcommand and its flags", b.Service, f.subcommand)
	}
	args := invocation.fields()
	if f.saslArg != "" && strings.Contains(strings.Join(args, " "), f.saslArg) {
		return nil, fmt.Errorf("the container %q has %s, and its users cannot be read: "+
			"set up the first node by hand (docs/start/systemd.md#configure-a-cluster-by-hand)", b.Service, f.saslArg)
	}
	if values, _ := extractFlag(args, f.listenFlag); values == nil && f.configFile != "" && b.HostPath(f.configFile) != "" {
		return nil, fmt.Errorf("the container %q has its listeners in %s, which the generated flags would silently replace: "+
			"set them with %s and %s", b.Service, f.configFile, f.listenFlag, f.advertiseFlag)
	}
	settings := kafkaconf.Properties{kafkaconf.KeyListeners: "PLAINTEXT://:9092"}
	var protocols []string
	for key, flag := range map[string]string{kafkaconf.KeyListeners: f.listenFlag, kafkaconf.KeyAdvertised: f.advertiseFlag} {
		values, _ := extractFlag(args, flag)
		list := kafkaconf.Split(strings.Join(values, ","), ",")
		for i, item := range list {
			name, addr, ok := strings.Cut(item, "://")
			if !ok {
				name = "PLAINTEXT"
				addr = item
			}
			if !strings.Contains(addr, ":") {
				addr += ":9092"
			}
			list[i] = name + "://" + addr
			protocols = append(protocols, name+":PLAINTEXT")
		}
		if list != nil {
			settings[key] = strings.Join(list, ",")
		}
	}
	settings[kafkaconf.KeyProtocols] = strings.Join(distinct(protocols...), ",")
	if dirs, _ := extractFlag(args, f.dataFlag); f.dataFlag != "" && dirs != nil {
		settings[keyLogDirs] = dirs[len(dirs)-1]
	}
	_, _, err := settings.Listeners()
	return settings, err
}

var (
	randomUUIDCall = regexp.MustCompile(`\$\([^()]*random-uuid[^()]*\)|` + "`[^`]*random-uuid[^`]*`")
	formatCall     = regexp.MustCompile(`(kafka-storage(?:\.sh)?\s+format)\b`)
)

// makeFormatRepeatable makes a kafka-storage format call safe to repeat: it pins the cluster id, and adds --ignore-formatted.
func makeFormatRepeatable(words []string, clusterID string) []string {
	words = slices.Clone(words)
	for i, word := range words {
		words[i] = formatCall.ReplaceAllString(randomUUIDCall.ReplaceAllLiteralString(word, shell.Quote(clusterID)), "$1 --ignore-formatted")
	}
	return words
}

// absPath resolves a path against the container's working directory.
func (b *Broker) absPath(file string) string {
	if file == "" || path.IsAbs(file) {
		return file
	}
	return path.Join("/", b.WorkingDir, file)
}
