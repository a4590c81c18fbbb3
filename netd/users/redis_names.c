/* Lists Redis's names, in strings with a space after each word. A module's command, such as
 * json.get, is known by the part before its dot. */
#include "netd/users/redis_names.h"

#include <strings.h>

/* Subcommands are listed only for the commands that SierraDB has too. */
static const char commands[] =
    "acl acl|cat acl|deluser acl|dryrun acl|genpass acl|getuser acl|help acl|list acl|load "
    "acl|log acl|save acl|setuser acl|users acl|whoami append asking auth bgrewriteaof bgsave "
    "bitcount bitfield bitfield_ro bitop bitpos blmove blmpop blpop brpop brpoplpush bzmpop "
    "bzpopmax bzpopmin client client|caching client|capa client|getname client|getredir "
    "client|help client|id client|import-source client|info client|kill client|list "
    "client|no-evict client|no-touch client|pause client|reply client|setinfo client|setname "
    "client|tracking client|trackinginfo client|unblock client|unpause cluster command commandlog "
    "command|count command|docs command|getkeys command|getkeysandflags command|help command|info "
    "command|list config config|get config|help config|resetstat config|rewrite config|set copy "
    "dbsize debug decr decrby del delex delifeq digest discard dump echo eval eval_ro evalsha "
    "evalsha_ro exec exists expire expireat expiretime failover fcall fcall_ro flushall flushdb "
    "function geoadd geodist geohash geopos georadius georadius_ro georadiusbymember "
    "georadiusbymember_ro geosearch geosearchstore get getbit getdel getex getrange getset hdel "
    "hello hexists hexpire hexpireat hexpiretime hget hgetall hgetdel hgetex hincrby hincrbyfloat "
    "hkeys hlen hmget hmset hotkeys hpersist hpexpire hpexpireat hpexpiretime hpttl hrandfield "
    "hscan hset hsetex hsetnx hstrlen httl hvals incr incrby incrbyfloat info keys lastsave "
    "latency lcs lindex linsert llen lmove lmpop lolwut lpop lpos lpush lpushx lrange lrem lset "
    "ltrim memory memory|doctor memory|help memory|malloc-stats memory|purge memory|stats "
    "memory|usage mget migrate module monitor move mset msetex msetnx multi object "
    "object|encoding object|freq object|help object|idletime object|refcount persist pexpire "
    "pexpireat pexpiretime pfadd pfcount pfdebug pfmerge pfselftest ping psetex psubscribe psync "
    "pttl publish pubsub punsubscribe quit randomkey readonly readwrite rename renamenx replconf "
    "replicaof reset restore restore-asking role rpop rpoplpush rpush rpushx sadd save scan scard "
    "sentinel|ckquorum sentinel|config sentinel|debug sentinel|failover sentinel|flushconfig "
    "sentinel|get-master-addr-by-name sentinel|get-primary-addr-by-name sentinel|help "
    "sentinel|info-cache sentinel|is-master-down-by-addr sentinel|is-primary-down-by-addr "
    "sentinel|master sentinel|masters sentinel|monitor sentinel|myid sentinel|pending-scripts "
    "sentinel|primaries sentinel|primary sentinel|remove sentinel|replicas sentinel|reset "
    "sentinel|sentinels sentinel|set sentinel|simulate-failure sentinel|slaves "
    "script sdiff sdiffstore select sentinel set setbit setex setnx setrange sflush shutdown "
    "sinter sintercard sinterstore sismember slaveof slowlog smembers smismember smove sort "
    "sort_ro spop spublish srandmember srem sscan ssubscribe stralgo strlen subscribe substr "
    "sunion sunionstore sunsubscribe swapdb sync time touch ttl type unlink unsubscribe unwatch "
    "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim "
    "wait waitaof watch xack xackdel xadd xautoclaim xcfgset xclaim xdel xdelex xgroup "
    "xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|help "
    "xgroup|setid xinfo xinfo|consumers xinfo|groups xinfo|help xinfo|stream xlen xpending xrange "
    "xread xreadgroup xrevrange xsetid xtrim zadd zcard zcount zdiff zdiffstore zincrby zinter "
    "zintercard zinterstore zlexcount zmpop zmscore zpopmax zpopmin zrandmember zrange "
    "zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank "
    "zremrangebyscore zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion "
    "zunionstore ";
static const char modules[] = "bf cf cms ft _ft graph json search tdigest timeseries topk ts ";
static const char categories[] = "bloom cms cuckoo json search tdigest timeseries topk ";

static bool lists(const char *list, struct span name);
static struct span before(struct span name, int separator);

bool redis_has_command(struct span name)
{
    struct span module = before(name, '.');
    return lists(commands, name) || (module.len + 1 < name.len && lists(modules, module));
}

bool redis_has_category(struct span name)
{
    return lists(categories, name);
}

static bool lists(const char *list, struct span name)
{
    for (size_t len; (len = strcspn(list, " ")) > 0; list += len + 1)
        if (len == name.len && strncasecmp(list, (const char *)name.ptr, len) == 0)
            return true;
    return false;
}

static struct span before(struct span name, int separator)
{
    const uint8_t *at = name.len > 0 ? memchr(name.ptr, separator, name.len) : NULL;
    return at != NULL ? span_of(name.ptr, (size_t)(at - name.ptr)) : name;
}
