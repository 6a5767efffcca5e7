//go:build !firstrelease

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// later runs the commands that need the API of v0.0.2.
func (b *backend) later(ctx context.Context, command string, args []string) error {
	switch command {
	case "store-later":
		return b.storeLater(context.WithoutCancel(ctx))
	case "check-later":
		return b.checkLater(context.WithoutCancel(ctx))
	case "share":
		return b.share(ctx, args[0])
	case "record":
		return b.record(ctx, args[0], args[1])
	case "history":
		return printHistory(context.WithoutCancel(ctx), args[0])
	}
	return fmt.Errorf("unknown command %q", command)
}

// storeLater stores a failed item in a paused queue, and an audit entry whose owner has a link.
func (b *backend) storeLater(ctx context.Context) error {
	q, err := recipes.NewQueue[settings](b.client, "v2/mails", nil)
	if err != nil {
		return err
	}
	if _, err := q.Put(ctx, sampleSettings, &recipes.PutOptions{ID: "failed"}); err != nil {
		return err
	}
	item, err := q.Take(ctx)
	if err != nil {
		return err
	}
	act := recipes.Act{Do: recipes.ActBreak, Kind: recipes.KindMutex, Name: "v2/mutex", By: recipes.Owner{Link: link}, At: time.Now()}
	return errors.Join(
		item.Fail(ctx, time.Hour, recipes.Failure{Error: "mailbox full"}),
		q.Pause(ctx, &recipes.PauseOptions{Reason: "maintenance"}),
		b.client.NoteAct(ctx, act),
	)
}

const link = "https://ci.example.com/7"

func (b *backend) checkLater(ctx context.Context) error {
	q, err := recipes.NewQueue[settings](b.client, "v2/mails", nil)
	if err != nil {
		return err
	}
	return run([]step{
		{"failure", func() error {
			item, err := q.Item(ctx, "failed")
			return expect(item.LastError, "mailbox full", err)
		}},
		{"pause", func() error {
			pause, err := q.Paused(ctx)
			if err != nil || pause == nil {
				return errors.Join(errors.New("found no pause"), err)
			}
			return expect(pause.Reason, "maintenance", nil)
		}},
		{"act", func() error {
			acts, err := b.client.Acts(ctx)
			if err != nil || len(acts) != 1 {
				return errors.Join(fmt.Errorf("found %d acts", len(acts)), err)
			}
			return expect(acts[0].By.Link, link, nil)
		}},
	})
}

// record writes the history until ctx is canceled. It first writes an audit entry, to prove that it can write.
func (b *backend) record(ctx context.Context, url, name string) error {
	r, err := recordurl.Open(ctx, url, &recordurl.Options{Options: record.Options{Trouble: func(err error) { fmt.Println("trouble:", err) }}})
	if err != nil {
		return err
	}
	if err := r.Note(ctx, "prod", recipes.Act{Do: recipes.ActBreak, Name: "by/" + name, At: time.Now()}); err != nil {
		return err
	}
	fmt.Println("recording")
	if err := r.Follow(ctx, "prod", b.client); !errors.Is(err, context.Canceled) {
		return err
	}
	return r.Close()
}

// printHistory prints every field that the history of v0.0.2 stores, and the statistics.
func printHistory(ctx context.Context, url string) error {
	r, err := recordurl.Open(ctx, url, &recordurl.Options{Options: record.Options{ReadOnly: true}})
	if err != nil {
		return err
	}
	all := record.Query{Limit: -1}
	for h, err := range r.Holds(ctx, all) {
		if err != nil {
			return err
		}
		fmt.Println("hold", h.Backend, h.Kind, h.Name, h.Part, h.ID, h.Session, ownerText(h.Owner), h.Token, h.Shared, h.Permits,
			h.Since, h.Granted.At, h.Granted.After, h.Ended.At, h.Ended.After, h.End, ownerText(h.By), h.Reason)
	}
	for a, err := range r.Acts(ctx, all) {
		if err != nil {
			return err
		}
		fmt.Println("act", a.Backend, a.Do, a.Kind, a.Name, a.Part, a.Before, a.After, a.Reason, ownerText(a.By), a.At)
	}
	stats, err := r.Stats(ctx, all)
	fmt.Println("stats", stats.Holds, stats.GaveUp, stats.Broken, stats.Expired, stats.Waits.Count, stats.Held.Count, stats.Held.Most)
	return errors.Join(err, r.Close())
}

func ownerText(o recipes.Owner) string {
	return strings.Join([]string{o.Program, o.Host, fmt.Sprint(o.PID), o.User, o.Label}, "/")
}
